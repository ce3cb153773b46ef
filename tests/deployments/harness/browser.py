"""Chromium, for the tests of the admin page."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import Browser, Page, expect, sync_playwright

from harness.sandbox import PATIENCE, needs

expect.set_options(timeout=PATIENCE * 1_000)


class Tabs:
    """Opens pages, and collects the errors of their scripts."""

    def __init__(self, browser: Browser) -> None:
        self.browser = browser
        self.errors: list[str] = []

    def open(self, url: str, **settings: Any) -> Page:
        """Opens a page in a new window. `settings` are those of Playwright's `new_context`."""
        page = self.browser.new_page(**{"viewport": {"width": 1200, "height": 1010}, **settings})
        page.set_default_timeout(PATIENCE * 1_000)
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        page.goto(url)
        return page


@contextmanager
def chromium() -> Iterator[Tabs]:
    """Starts the installed Chromium. Fails at the end if a script of a page has thrown an error."""
    needs("chromium")
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=shutil.which("chromium")) as browser:
        tabs = Tabs(browser)
        yield tabs
    assert not tabs.errors
