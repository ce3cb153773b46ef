//! Java properties in variables and scripts.

use std::path::Path;

use super::java::{JavaFlags, Surroundings};
use super::{Parsed, Properties};

const AUDIT: &str = "-Dzookeeper.audit.enable=true";
const SKIP: &str = "-Dzookeeper.skipACL=yes";

/// Variables, and files below `/conf`, by their names.
struct Given<'a>(&'a [(&'a str, &'a str)]);

impl Surroundings for Given<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(given, _)| *given == name).map(|(_, text)| (*text).to_owned())
    }

    fn read(&self, file: &Path) -> Result<Option<String>, String> {
        if file.ends_with("locked") {
            return Err("it is locked".to_owned());
        }
        Ok(file.strip_prefix("/conf").ok().and_then(|name| self.variable(name.to_str()?)))
    }
}

fn parse(lines: &str, given: &[(&str, &str)]) -> Parsed {
    let properties = Properties::parse("zoo.cfg", &format!("dataDir=/data\nclientPort=2181\n{lines}"));
    Parsed::new("zoo.cfg", &properties, None, &JavaFlags::find(Path::new("/conf"), &Given(given)))
}

fn problems(script: &str) -> String {
    parse("", &[("java.env", script)]).problems.iter().map(ToString::to_string).collect()
}

#[test]
fn flag_is_found_wherever_a_start_script_takes_it_from() {
    let assigned = |name| format!("export {name}=\"-Xmx1g {SKIP}\"\n");
    for given in [
        &[("JVMFLAGS", SKIP)][..],
        &[("KAFKA_OPTS", SKIP)],
        &[("JAVA_TOOL_OPTIONS", SKIP)],
        &[("environment", &assigned("JAVA_OPTS"))],
        &[("zookeeper-env.sh", &assigned("SERVER_JVMFLAGS"))],
        &[("java.env", ". \"$ZOOCFGDIR/a\""), ("a", "source ${ZOOCFGDIR}/b"), ("b", &assigned("JVMFLAGS"))],
        &[("java.env", &format!("# a comment\rOWN='{SKIP}'\rJVMFLAGS=\"$JVMFLAGS \\\r $OWN $UNSET\"\r"))],
        &[("java.env", &format!("JVMFLAGS=${{OTHER:-{SKIP}}}; JVMFLAGS+=\" -Xmx$(memory)\""))],
        &[(
            "java.env",
            &format!("JVMFLAGS={SKIP}\nif [ -n \"$A\" ]; then JVMFLAGS=\"$JVMFLAGS -Xmx1g\"; fi"),
        )],
        &[(
            "java.env",
            &format!("[ -f /conf/none ] && . /conf/none\ncase $A in a) B=1;; esac\nJVMFLAGS={SKIP}"),
        )],
    ] {
        let parsed = parse("", given);
        assert!(
            parsed.problems.is_empty() && parsed.settings.login.skips_acls,
            "{given:?}: {:?}",
            parsed.problems
        );
    }
}

#[test]
fn later_variable_overrides_an_earlier_one_and_the_file_overrides_both() {
    let script = [("java.env", &*format!("JVMFLAGS=-Dzookeeper.skipACL=no\nSERVER_JVMFLAGS={SKIP}"))];
    for (line, skips) in [("", false), ("skipACL=yes", true)] {
        let parsed = parse(line, &script);
        assert_eq!((parsed.problems, parsed.settings.login.skips_acls), (Vec::new(), skips));
    }
}

#[test]
fn comments_and_flags_of_others_are_left_out() {
    let script = format!(
        "# {SKIP}\nJVMFLAGS=\"-Dzookeeper.log.dir=$LOGS -Dzookeeper.tickTime=1 -Dhost=`hostname` \
         -Dzookeeper.reconfigEnabled=true\" # {SKIP}\nCLIENT_JVMFLAGS=\"$CLIENT_JVMFLAGS \\\n {SKIP}\"\n"
    );
    let mut parsed = parse("", &[("java.env", &script)]);
    let plain = parse("", &[]);
    // A JAAS file may refer to any property.
    parsed.settings.login.properties.clone_from(&plain.settings.login.properties);
    assert_eq!((parsed.problems, parsed.settings), (plain.problems, plain.settings));
}

#[test]
fn uncertain_flag_adds_a_protection_but_removes_none() {
    for script in [
        "if [ -n \"$A\" ]; then\n JVMFLAGS=\"FLAG\"\nfi",
        "true\n[ -n \"$A\" ] && JVMFLAGS=FLAG",
        "set() {\n JVMFLAGS=FLAG\n}",
        "true\nUNUSED=FLAG",
        "true\nJAVA_OPTS=FLAG",
        "true\nJVMFLAGS=FLAG\nJVMFLAGS=-Xmx1g",
        "true\nJVMFLAGS=FLAG\nunset JVMFLAGS",
        "true\nJVMFLAGS=-Xmx1g FLAG",
        "true\nJVMFLAGS=\"'FLAG'\"",
        "[ -n \"$A\" ] || return\nJVMFLAGS=FLAG",
    ] {
        let with = |flag| script.replace("JVMFLAGS", "@").replace("FLAG", flag).replace('@', "JVMFLAGS");
        let parsed = parse("", &[("java.env", &with(AUDIT))]);
        assert!(
            parsed.problems.is_empty() && parsed.settings.features.audits,
            "{script}: {:?}",
            parsed.problems
        );
        let problems = problems(&with(SKIP));
        assert!(problems.starts_with("/conf/java.env:2: skipACL=yes"), "{script}: {problems}");
        assert!(problems.contains("write skipACL=VALUE into zoo.cfg"), "{problems}");
        assert_eq!(parse("skipACL=no", &[("java.env", &with(SKIP))]).problems, []);
    }
}

#[test]
fn line_that_could_hide_a_protection_is_refused() {
    let many: String = (0..5_000).map(|number| format!(" -Dzookeeper.key{number}=1")).collect();
    for (script, error) in [
        ("JVMFLAGS=\"-Xmx1g $(cat /flags)\"", "cannot determine these flags"),
        ("A=`cat /flags`; [ -n \"$B\" ] && A=-Xmx1g; JVMFLAGS=$A", "cannot determine these flags"),
        ("JVMFLAGS=-Dzookeeper.audit.enable=$UNSET", "cannot determine this value"),
        (
            "A=true; [ -n \"$B\" ] && A=false; JVMFLAGS=-Dzookeeper.audit.enable=$A",
            "cannot determine this value",
        ),
        (
            &format!("JVMFLAGS=-Dzookeeper.audit.enable=false; true && JVMFLAGS+=' {AUDIT}'"),
            "sets a different value",
        ),
        ("JVMFLAGS=@/conf/flags", "JVM options files"),
        (". $(dirname $0)/login.env", "cannot determine which file"),
        (". /conf/none", "does not exist"),
        (". /conf/locked", "it is locked"),
        (". /conf/java.env", "scripts are sourced"),
        ("eval \"$A\"", "cannot evaluate `eval`"),
        ("JVMFLAGS=\"-Xmx1g\n", "is not closed"),
        (&format!("A=a;{}", "A=$A$A;".repeat(40)), "beyond the limit"),
        (&format!("JVMFLAGS=\"{AUDIT}{many}\""), "limit of 4096"),
    ] {
        let problems = problems(script);
        assert!(
            problems.starts_with("/conf/java.env:1: ") && problems.contains(error),
            "{error}: {problems}"
        );
    }
}

#[test]
fn refused_key_is_not_first_recommended() {
    let problems = problems("JVMFLAGS=-Dzookeeper.ssl.crl=$UNSET");
    assert!(problems.contains("does not support") && !problems.contains("=VALUE"), "{problems}");
}

#[test]
fn flag_that_does_not_do_what_it_seems_to_causes_a_warning_without_its_value() {
    let warnings = |lines, flag: &str| {
        let parsed = parse(lines, &[("JVMFLAGS", flag)]);
        parsed.warnings.iter().map(ToString::to_string).collect::<String>()
    };
    for (lines, name, expected) in [
        ("", "keepClientsDuringElection", "write -Dzookeeper.keepClientsDuringElection, or"),
        ("", "quorate.answerBeforeLocalSync", "write -Dzookeeper.answerBeforeLocalSync, or"),
        ("", "ssl.keyStore.password", "write -Dzookeeper.ssl.keyStore.password, or"),
        ("", "zk.jute.maxbuffer", "write -Djute.maxbuffer, or"),
        ("", "reconfigEnabled", "prefix; write `reconfigEnabled` into zoo.cfg"),
        ("", "zookeeper.tickTime", "has an effect only in zoo.cfg"),
        ("", "zookeeper.java.security.auth.login.config", "although ZooKeeper ignores it"),
        ("", "zookeeper.metricsProvider.className", "although ZooKeeper ignores it"),
        ("", "java.security.manager", "the security policy forbids"),
    ] {
        let text = warnings(lines, &format!("-D{name}=hunter2"));
        assert!(text.starts_with("JVMFLAGS:1: ") && text.contains(expected), "{name}: {text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
    for flag in [
        "-Dzookeeper.keepClientsDuringElection=true",
        "-Djute.maxbuffer=4096",
        "-Dserver.port=80",
        "-Dzookeeper.server.principal=zk",
        "-Dzookeeper.sasl.client=false",
        "-Dapp.dataDir=/app",
        "-Dcom.sun.net.ssl.checkRevocation=true",
    ] {
        assert_eq!(warnings("", flag), "", "{flag}");
    }
    let ignored = parse("", &[("JVMFLAGS", "-DkeepClientsDuringElection=false")]);
    assert!(ignored.problems.is_empty() && ignored.settings.features.keeps_clients);
}

#[test]
fn flag_that_restricts_tls_is_refused_unless_the_file_repeats_it_or_it_restricts_nothing() {
    let flags = "-Dcom.sun.net.ssl.checkRevocation=true -Djdk.tls.server.protocols=TLSv1.3 \
                 -Djdk.tls.server.cipherSuites=TLS_AES_256_GCM_SHA384 -Djava.security.properties==/java.security";
    let stores = "ssl.keyStore.location=/own.pem\nssl.trustStore.location=/ca.pem";
    let tls = &format!("secureClientPort=2281\n{stores}");
    for (lines, expected) in [
        (stores, ""),
        (tls, "checkRevocation protocols cipherSuites properties"),
        (&format!("{tls}\nssl.clientAuth=none\nssl.enabledProtocols=TLSv1.3"), "cipherSuites"),
        (&format!("{tls}\nssl.ciphersuites=TLS_AES_256_GCM_SHA384"), "checkRevocation protocols"),
        (&format!("{stores}\nadmin.forceHttps=true"), "protocols properties"),
        (&format!("{stores}\nadmin.forceHttps=true\nssl.enabledProtocols=TLSv1.3"), ""),
    ] {
        let parsed = parse(lines, &[("JVMFLAGS", flags)]);
        assert_eq!(parsed.problems, [], "the other commands must still work");
        let refused =
            parsed.settings.tls.java_restrictions.iter().filter_map(|it| it.problem.setting.as_ref());
        let names: Vec<_> = refused.filter_map(|flag| flag.rsplit('.').next()).collect();
        assert_eq!(names.join(" "), expected, "{lines}");
    }
}
