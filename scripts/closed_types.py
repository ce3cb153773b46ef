"""Fails if a crate has a closed public type that its release did not have. `scripts/api.sh` runs it.

    closed_types.py RELEASED.json CURRENT.json

A type is closed if a new field or variant would break its users. The rule is that of clippy's `exhaustive_enums` and
`exhaustive_structs`. Those lints would need an exception at each released type; here the release itself is the list of exceptions.
The files are rustdoc's JSON, with private items.
"""

import json
import sys
from typing import Any

Item = dict[str, Any]


def fields_of(struct: Item) -> list[int]:
    match struct["kind"]:
        case {"plain": {"fields": fields}} | {"tuple": fields}:
            return list(fields)
        case "unit":
            return []
        case kind:
            raise SystemExit(f"rustdoc's format has changed: unknown kind of struct {kind}")


def is_closed(item: Item, index: dict[str, Item]) -> bool:
    # A type counts as public if it is `pub`. One that is not exported should be `pub(crate)`.
    if item["crate_id"] != 0 or item["visibility"] != "public" or "non_exhaustive" in item["attrs"]:
        return False
    if struct := item["inner"].get("struct"):
        return all(index[str(field)]["visibility"] == "public" for field in fields_of(struct))
    return "enum" in item["inner"]


def closed_types(path: str) -> dict[str, Item]:
    with open(path, encoding="utf-8") as file:
        index = json.load(file)["index"]
    return {item["name"]: item for item in index.values() if is_closed(item, index)}


def main() -> int:
    released, current = map(closed_types, sys.argv[1:])
    added = sorted(current.keys() - released.keys())
    for name in added:
        span = current[name]["span"]
        print(f"{span['filename']}:{span['begin'][0]}: `{name}` is closed; add #[non_exhaustive], or make a field private")
    print(f"{len(current)} closed public types, {len(added)} of them new")
    return 1 if added else 0


if __name__ == "__main__":
    sys.exit(main())
