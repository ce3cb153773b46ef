//! Compares the manual's keys, commands, exit codes and metrics with the program.

#[path = "../../../tests/docs/markdown.rs"]
mod markdown;

use clap::CommandFactory as _;
use quorate_server::cli::Cli;
use quorate_server::config::{DataDirState, Properties, ServerPlan, ZooCfg};

use self::markdown::{assert_lists, code, rows, section};

const KEYS: &str = "docs/reference/configuration.md";
const COMMANDS: &str = "docs/reference/commands.md";

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Returns the keys in one of the parser's private tables. Each entry has this number of strings, and the key is the first.
fn keys_in(table: &str, strings: usize) -> Vec<String> {
    let source = read("server/src/config/keys.rs");
    let (_, rest) = source.split_once(&format!("const {table}:")).unwrap();
    let (entries, _) = rest.split_once("\n];").unwrap();
    entries.split('"').skip(1).step_by(2 * strings).map(str::to_owned).collect()
}

#[test]
fn every_key_is_listed() {
    let page = read(KEYS);
    let listed = rows(&page, "key").into_iter().flat_map(|row| code(row[0]));
    let listed =
        listed.map(|key| key.strip_suffix(".N").map_or(key.to_owned(), |prefix| format!("{prefix}.")));
    assert_lists(KEYS, listed, keys_in("IMPLEMENTED", 2));

    let refused = code(section(&page, "Refused keys")).filter(|word| *word != "false");
    assert_lists(KEYS, refused, keys_in("UNSUPPORTED_PROTECTION", 1));

    let ignored = code(section(&page, "Keys without effect"));
    assert_lists(KEYS, ignored, keys_in("WITHOUT_EFFECT", 2));
}

/// Returns everything that a configuration decides, and its warnings, as text.
fn effect(text: &str) -> String {
    let (mut cfg, warnings) = ZooCfg::read("zoo.cfg", &Properties::parse("zoo.cfg", text), None).unwrap();
    let data_dir = DataDirState { my_id: Some("1".into()), ..DataDirState::default() };
    let plan = ServerPlan::new(&cfg, &data_dir, [0; 32]).unwrap();
    // These only override defaults of the library. The plan has the values that result.
    let (clients, storage) = (&mut cfg.clients, &mut cfg.storage);
    (clients.request_work, clients.watch_events, clients.watches) = (None, None, None);
    (clients.watched_kib, clients.identities, cfg.container_grace) = (None, None, None);
    (storage.snapshot_kib, storage.preallocate_kib, storage.log_window) = (None, None, None);
    format!("{cfg:?} {:?} {:?} {warnings:?}", plan.node, plan.storage)
}

/// A default in backticks is a value. The others are descriptions, such as "2 ticks".
#[test]
fn setting_a_key_to_its_listed_default_changes_nothing() {
    // Enables every feature that has further keys.
    let base = "dataDir=/data\nclientPort=2181\nserver.1=localhost:2888:3888\ninitLimit=10\nsyncLimit=5\n\
                backup.dir=/backups\nmetricsProvider.className=PrometheusMetricsProvider\nsecureClientPort=2281\n\
                ssl.keyStore.location=/server.pem\nssl.trustStore.location=/ca.pem\n";
    for row in rows(&read(KEYS), "key").iter().filter(|row| row[1].starts_with('`')) {
        for key in code(row[0]) {
            let line = format!("{key}={}", row[1].trim_matches('`'));
            assert!(effect(&format!("{base}{line}")) == effect(base), "{KEYS}: {line} is not the default");
        }
    }
}

#[track_caller]
fn assert_no_warning(text: &str) {
    let (_, mut warnings) = ZooCfg::read("zoo.cfg", &Properties::parse("zoo.cfg", text), None).unwrap();
    // The binary has no such warning. It only says that this closed type is older than a key.
    warnings.retain(|warning| !warning.text.ends_with("a `ZooCfg` cannot hold it"));
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[test]
fn sample_configuration_is_accepted_without_a_warning() {
    let page = read("docs/operating/program.md");
    let sample = page.split("```").find_map(|block| block.strip_prefix("properties")).unwrap();
    assert_no_warning(sample);
}

/// In that file, a comment has a space after its `#`, and a setting that is off has none.
#[test]
fn sample_file_is_accepted_without_a_warning_also_with_all_its_settings_on() {
    let sample = read("deploy/zoo.cfg");
    let enable = |line| str::strip_prefix(line, '#').filter(|rest| !rest.starts_with(' ')).unwrap_or(line);
    let enabled = sample.lines().map(enable).collect::<Vec<_>>().join("\n");
    assert_no_warning(&sample);
    assert_no_warning(&enabled);
}

#[test]
fn every_command_is_listed_with_its_options() {
    let (page, mut listed) = (read(COMMANDS), Vec::new());
    for row in rows(&page, "command") {
        let mut words = row[0].split(['`', ' ', '[', ']']).filter(|word| !word.is_empty());
        let name = words.next().unwrap();
        listed.push(name.to_owned());
        listed.extend(words.filter(|word| word.starts_with("--")).map(|option| format!("{name} {option}")));
    }
    let mut defined = Vec::new();
    for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = command.get_name();
        defined.push(name.to_owned());
        let options = command.get_arguments().filter(|option| !option.is_hide_set());
        defined.extend(options.filter_map(|option| Some(format!("{name} --{}", option.get_long()?))));
    }
    assert_lists(COMMANDS, listed, defined);
}

#[test]
fn exit_codes_are_those_of_the_help() {
    let help = Cli::command().get_after_help().unwrap().to_string();
    let codes = help.lines().find_map(|line| line.strip_prefix("Exit codes: ")).unwrap();
    let page = read(COMMANDS);
    let listed = rows(&page, "code").into_iter().map(|row| row[..2].join(" "));
    assert_lists(COMMANDS, listed, codes.trim_end_matches('.').split(", "));
}

/// A standalone server leads, so it has all metrics.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn every_metric_is_listed_with_its_type_and_meaning() {
    use super::client::Client;
    use super::harness::{TempDir, TestServer};

    const METRICS: &str = "docs/reference/metrics.md";
    let dir = TempDir::new();
    let mut server = TestServer::standalone(&dir, "");
    server.run();
    Client::connect(server.client).await;
    let (_, text) = server.get("/metrics").await;
    let served = text.split("# HELP ").skip(1).map(|metric| {
        let mut lines = metric.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
        format!("| `{name}` | {kind} | {help} |")
    });
    let page = read(METRICS);
    assert_lists(METRICS, rows(&page, "metric").iter().map(|row| format!("| {} |", row.join(" | "))), served);
}
