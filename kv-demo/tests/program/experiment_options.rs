//! The experiment's options for the payload, the bandwidth and a matrix of round trips, and the truth of its summary.

use std::process::Command;

use crate::common::{Dir, binary, misuse, refusal};
use serde_json::Value;

/// Round trips between three hosts, as a spreadsheet on Windows saves them. One is missing.
const MATRIX: &str = "\u{feff}0,20,300\r\n20,0,\r\n300,60,0\r\n";

/// An experiment in the test's folder with one repeat.
fn experiment(dir: &Dir, flags: &str) -> Command {
    let mut command = binary();
    command.current_dir(dir.path()).args(["experiment", "--repeat", "1", "--out", "out"]);
    command.args(flags.split_whitespace());
    command
}

fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn results(dir: &Dir, flags: &str) -> Value {
    serde_json::from_str(&stdout(experiment(dir, flags).args(["--format", "json"]))).unwrap()
}

fn figure(group: &Value, name: &str) -> f64 {
    group[name].as_f64().unwrap()
}

#[test]
fn every_copy_carries_the_payload_in_every_mode_also_the_largest_one() {
    for (preset, payload) in [("thesis", 3_300), ("lan", 1_200)] {
        let flags = format!("--runtime sim --dim 2 --preset {preset} --payload {payload}");
        let results = results(&Dir::new("payload"), &flags);
        assert_eq!(results["setup"]["payload_bytes"], payload);
        for group in results["summary"].as_array().unwrap() {
            assert_eq!(group["reliability"], 1.0, "{group}");
            let bytes = figure(group, "bytes_in_window") / figure(group, "datagrams_in_window");
            assert!(bytes > f64::from(payload), "{bytes} bytes a datagram: {group}");
        }
    }
}

#[test]
fn processes_send_the_payload_with_the_delays_of_a_matrix() {
    let dir = Dir::new("matrix-processes");
    dir.file("rtt.csv", MATRIX);
    let flags = "--topology bus --nodes 3 --modes matching --floor off --repair off --window 1s";
    let results = results(&dir, &format!("{flags} --round-trips rtt.csv --payload 3300"));
    let group = &results["summary"][0];
    assert!(figure(group, "t_full_ms") >= 40.0 && group["direct_ms"] == 150.0, "{group}");
    assert!(figure(group, "bytes_in_window") > 3_300.0, "{group}");
}

#[test]
fn a_matrix_gives_the_delay_of_each_pair_and_the_folder_does_not_need_its_file() {
    let dir = Dir::new("matrix");
    let file = dir.file("rtt.csv", MATRIX);
    let flags = "--runtime sim --topology bus --nodes 3 --modes matching --floor off";
    let first = results(&dir, &format!("{flags} --round-trips rtt.csv"));
    // Along the bus the message takes 10 ms and then 30 ms. The direct way to the third host is longer.
    assert_eq!(first["runs"][0]["receipts_ms"], serde_json::json!([10.0, 40.0]));
    assert_eq!(first["summary"][0]["floor_ms"], 40.0);
    assert_eq!(first["summary"][0]["direct_ms"], 150.0);
    assert_eq!(first["setup"]["round_trips"], serde_json::json!({"file": "rtt.csv", "hosts": 3}));
    std::fs::remove_file(file).unwrap();
    let again =
        stdout(binary().arg("report").arg(dir.path().join("out")).args(["--format", "json"]));
    assert_eq!(serde_json::from_str::<Value>(&again).unwrap(), first);
}

#[test]
fn a_copy_takes_its_time_on_the_senders_link_and_on_the_receivers() {
    let flags = "--runtime sim --nodes 2 --modes matching --payload 1kB --bandwidth 80kbit";
    let results = results(&Dir::new("bandwidth"), flags);
    assert_eq!(results["setup"]["bandwidth_bits_per_second"], 80_000);
    let group = &results["summary"][0];
    // 80 kbit/s are ten bytes a millisecond.
    let copy_ms = 2.0 * figure(group, "bytes_in_window") / 10.0;
    // Control messages share the links, and may be ahead of the copy.
    let control_ms = 2.0 * figure(group, "control_bytes") / 10.0;
    assert!((copy_ms..=copy_ms + control_ms).contains(&figure(group, "t_full_ms")), "{group}");
}

#[test]
fn options_that_cannot_be_honoured_are_refused_and_leave_no_folder() {
    let dir = Dir::new("unhonoured");
    dir.file("gaps.txt", "0 1 -\n1 0 2\n- 2 0\n");
    dir.file("ragged.txt", "0 1\n1\n");
    for (flags, fix) in [
        ("--bandwidth 10Mbit", "add --runtime sim"),
        ("--runtime sim --bandwidth 10", "such as 10Mbit"),
        ("--payload 3301", "use at most 3300 bytes"),
        ("--payload 1MB --preset lan", "use at most 1200 bytes"),
        ("--round-trips gaps.txt --delay regions", "cannot be used with"),
    ] {
        let text = misuse(&mut experiment(&dir, flags));
        assert!(text.contains(fix), "{text}");
    }
    for (file, start) in [
        ("gaps.txt", "gaps.txt:3: the round trip in column 1 is missing"),
        ("ragged.txt", "ragged.txt:2: has 1 round trips"),
        ("absent.txt", "absent.txt: cannot be read"),
    ] {
        let text = refusal(&mut experiment(&dir, &format!("--round-trips {file}")));
        assert!(text.starts_with(start), "{text}");
    }
    assert!(!dir.path().join("out").exists());
}

#[test]
fn an_experiment_resumes_only_with_the_same_options() {
    let dir = Dir::new("resume-options");
    let flags = "--runtime sim --dim 2 --modes matching --resume";
    let first = results(&dir, &format!("{flags} --payload 100"));
    for other in ["", "--payload 200", "--payload 100 --bandwidth 1Mbit"] {
        let text = refusal(&mut experiment(&dir, &format!("{flags} {other}")));
        assert!(text.contains("contains runs with another --payload"), "{text}");
    }
    assert_eq!(results(&dir, &format!("{flags} --payload 100")), first);
}

#[test]
fn runs_shorter_than_the_gap_between_deaths_have_churn_and_all_modes_face_the_same_deaths() {
    let dir = Dir::new("short-churn");
    // A death is due every 5 s, so a node is down at every moment.
    let flags = "--runtime sim --topology ring --nodes 12 --start known --modes classic,matching \
                 --churn 100%/min --window 100ms --horizon 100ms";
    assert_eq!(results(&dir, flags)["observed"]["counts"]["writes_during_churn"], 2);
    let [classic, matching] = ["classic", "matching"].map(|mode| {
        let file = dir.path().join(format!("out/runs/ring-n12-{mode}-0/run.json"));
        let run: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        run["outages"][0]["node"].as_u64().unwrap()
    });
    assert_eq!(classic, matching);
}

#[test]
fn runs_that_were_added_with_other_flags_are_not_compared() {
    let dir = Dir::new("mixed-runs");
    let mixed = |flags: &str| {
        let results = results(&dir, &format!("--runtime sim --resume {flags}"));
        results["observed"]["mixed_settings"].to_string()
    };
    assert_eq!(mixed("--dim 1,2 --modes classic"), "[]");
    assert_eq!(mixed("--dim 2 --modes matching --loss 5% --window 1s"), r#"["--loss","--window"]"#);
}

#[test]
fn under_churn_the_summary_has_the_time_of_the_column_full() {
    let dir = Dir::new("churn-summary");
    let flags = "--runtime sim --modes matching --preset lan --delay uniform:50 --churn 100%/min --messages 20";
    let text = stdout(&mut experiment(&dir, flags)).replace('\n', " ");
    let results = std::fs::read_to_string(dir.path().join("out/results.json")).unwrap();
    let group = &serde_json::from_str::<Value>(&results).unwrap()["summary"][0];
    let full = figure(group, "t_full_ms");
    assert!(figure(group, "median") > 2.0 * full, "restarted nodes are late: {group}");
    assert!(text.contains(&format!(" reached all who lived in {full:.0} ms. ")), "{text}");
}

#[test]
fn the_summary_names_whom_and_when_each_mode_forwards() {
    for (flag, when, varied) in [
        ("", "at ticks", "differ in whom they send to, in when they forward"),
        ("--immediate on", "at once", "have the same timing"),
    ] {
        let flags = format!("--runtime sim --dim 3 --modes classic,matching {flag}");
        let text = stdout(&mut experiment(&Dir::new("varied"), &flags)).replace('\n', " ");
        assert!(
            text.contains(
                "How fast is each mode? - matching (along the links, at once) reached all 8 in "
            ),
            "{text}"
        );
        assert!(
            text.contains(&format!("- classic (to random members, {when}) reached ")),
            "{text}"
        );
        assert!(text.contains(varied) && text.contains("`kv-demo compare`"), "{text}");
    }
}

#[test]
fn the_help_allows_names_in_a_table_of_round_trips() {
    let output = binary().args(["experiment", "--help"]).output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(help.contains("may name the hosts") && !help.contains("without names"), "{help}");
}
