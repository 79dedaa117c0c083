use std::fs;

use clap::ArgAction;
use runner::Password;

use super::*;
use crate::args::Setting;

/// The flags of `harness run` that don't affect a single run: they select runs, or say where the results go.
const NOT_IN_A_CASE: [&str; 8] = ["verbose", "check", "json", "keep", "out", "part", "replay", "seeds"];

fn args(line: &str) -> RunArgs {
    let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    RunArgs::parse(&words).unwrap()
}

fn case(line: &str) -> Case {
    Case::from_args(&args(line)).unwrap()
}

fn saved_and_loaded(case: &Case) -> Case {
    Case::from_json(&case.to_json()).unwrap()
}

/// Returns the flag with an example value that clap accepts, such as `--seed 7`.
fn example(flag: &clap::Arg) -> String {
    let name = flag.get_long().unwrap();
    if matches!(flag.get_action(), ArgAction::SetTrue) {
        return format!("--{name}");
    }
    let listed = flag.get_possible_values().into_iter().map(|value| value.get_name().to_owned());
    let guesses = ["7", "serializable", "a=b"].map(str::to_owned);
    let mut uses = listed.rev().chain(guesses).map(|value| format!("--{name} {value}"));
    let is_accepted =
        |line: &String| RunArgs::parse(&line.split(' ').map(str::to_owned).collect_vec()).is_ok();
    uses.find(is_accepted).unwrap_or_else(|| panic!("add an example value for --{name} to this test"))
}

#[test]
fn every_flag_of_a_run_survives_saving_and_loading() {
    let command = RunArgs::command();
    let is_in_case = |name: &str| {
        // Skip `--schedule`, which needs a file and has its own test.
        name != "schedule"
            && !NOT_IN_A_CASE.contains(&name)
            && !report::formats::flags().any(|own| own == name)
    };
    let flags = command.get_arguments().filter(|flag| flag.get_long().is_some_and(is_in_case)).collect_vec();
    assert!(flags.len() > 30, "the flags were not found");

    for flag in flags {
        let line = example(flag);
        let case = case(&line);
        assert_ne!(case, Case::default(), "{line} is not in the case: declare it in `RunFlags`");
        assert_eq!(saved_and_loaded(&case), case, "{line}");
        assert_eq!(case.words().join(" "), line, "the field must have the name of its flag");
    }
}

#[test]
fn schedule_is_saved_as_text_and_paths_become_absolute() {
    let schedule = tempfile::NamedTempFile::new().unwrap();
    fs::write(schedule.path(), "until = '3s'").unwrap();
    // Use `Cargo.toml` as an existing relative path, since tests run in their package's directory.
    let case =
        case(&format!("--schedule {} --system Cargo.toml --bin db=Cargo.toml", schedule.path().display()));
    let loaded = saved_and_loaded(&case);
    let manifest = std::path::absolute("Cargo.toml").unwrap().display().to_string();
    assert_eq!(loaded.schedule.as_deref(), Some("until = '3s'"));
    assert_eq!(loaded.words(), ["--system", &manifest, "--bin", &format!("db={manifest}")]);
}

#[test]
fn replay_flags_replace_only_what_they_name() {
    let mut saved =
        case("--nemesis kill --chain 3 --set a=1 --set b=2 --nodes 5 --nodes db=2 --virtual-time");
    saved.generated = args("--rate 50 --set c=3 --seed 9").flags;
    saved.choose(&args("--set b=7 --set c=8 --nodes 3 --interval 1").flags).unwrap();
    assert_eq!(
        saved.words().join(" "),
        "--nemesis kill --nodes db=2 --nodes 3 --rate 50 --interval 1 --set a=1 --set b=7 --set c=8 --seed 9"
    );
}

#[test]
fn file_names_a_variable_instead_of_each_secret() {
    let mut case = case(
        "--system postgres://ann@db/shop --set db-password=hunter2 --set n1:requirepass=123456 \
         --set encryption-key=hunter5 --set secret_key_base=hunter6 \
         --set upstream=amqp://bob:hunter3@mq --set max-keys=100000 --set token-ttl=30 --set bypass=on",
    );
    case.take_password(Some(Password::from("hunter4".to_owned())));
    let json = case.to_json();
    assert!(!json.contains("hunter") && !json.contains("123456"), "{json}");
    for kept in [
        "SECRET_URL_PASSWORD",
        "env:SECRET_DB_PASSWORD",
        "env:SECRET_UPSTREAM",
        "=100000",
        "ttl=30",
        "bypass=on",
    ] {
        assert!(json.contains(kept), "{kept}: {json}");
    }
}

#[test]
fn replay_asks_for_a_missing_secret() {
    let directory = tempfile::tempdir().unwrap();
    case("--set unheard-of-password=hunter2")
        .save(&report::RunDirectory::open(directory.path()).unwrap())
        .unwrap();
    let replay = format!("--replay {}", directory.path().display());

    let error = Case::from_args(&args(&replay)).unwrap_err();
    assert!(
        error.why().contains("set the environment variable SECRET_UNHEARD_OF_PASSWORD"),
        "{}",
        error.why()
    );
    let given = case(&format!("{replay} --set unheard-of-password=x"));
    assert_eq!(given.flags().settings, ["unheard-of-password=x".parse::<Setting>().unwrap()]);
}

#[test]
fn format_of_earlier_releases_loads() {
    let loaded = Case::from_json(
        r#"{"format":1,"flags":["--workload=set","--fail-fast","--seed=7"],"checksum":"0a"}"#,
    );
    assert_eq!(
        loaded.unwrap(),
        Case { checksum: Some("0a".to_owned()), ..case("-w set --fail-fast --seed 7") }
    );
}

#[test]
fn run_directory_of_an_earlier_release_loads() {
    let run = tempfile::tempdir().unwrap();
    let same_faults =
        "cargo harness run --schedule /gone/schedule.toml --nodes 5 --set 'a=b c' --out /gone --seed 4";
    let results = serde_json::json!({ "verdict": "valid", "commands": { "same_faults": same_faults, "repeat": "harness run" } });
    fs::write(run.path().join("results.json"), results.to_string()).unwrap();
    fs::write(run.path().join("schedule.toml"), "until = '3s'").unwrap();

    let case = Case::read(run.path()).unwrap();
    assert_eq!(case.schedule.as_deref(), Some("until = '3s'"));
    assert_eq!(case.chosen.settings[0].value, "b c");
    assert_eq!(case.generated.words(), ["--nodes", "5"]);
}

#[test]
fn wrong_files_are_rejected_with_a_reason() {
    for (text, reason) in [
        (r#"{"format":3,"new":true}"#, "needs a newer release"),
        (r#"{"workload":"echo"}"#, "not a case file from `harness run`"),
        (r#"{"format":2,"chosen":{"wrokload":"set"}}"#, "unknown flag `wrokload`"),
        (r#"{"format":2,"chosen":{"chain":0}}"#, "--chain 0"),
        (r#"{"format":2,"chosen":{"seed":1},"flags":["--seed=2"]}"#, "`flags` differs"),
    ] {
        let error = Case::from_json(text).unwrap_err();
        assert!(error.why().contains(reason), "{text}: {}", error.why());
    }
}

/// Loads a saved case that kills n2, originally the `db` node, in a project that now has `roles`. `files` are
/// added to the case's directory.
fn replay_with_roles(files: &[(&str, &str)], roles: [(&str, u16); 2]) -> Result<Case, CliError> {
    let system = |roles: [(&str, u16); 2]| {
        let roles =
            roles.map(|(name, nodes)| format!("role.{name} = {{ nodes = {nodes}, start = ['true'] }}\n"));
        format!("protocol = 'redis'\nconnect-to = 'api'\n{}", roles.concat())
    };
    let project = tempfile::tempdir().unwrap();
    let saved = project.path().join("saved");
    let case = serde_json::json!({
        "format": 2,
        "chosen": { "system": "/gone/checkout/system.toml" },
        "schedule": "step = [{ at = '1s', until = '2s', fault = 'kill', nodes = ['n2'] }]",
    });
    fs::create_dir(&saved).unwrap();
    fs::write(saved.join(FILE), case.to_string()).unwrap();
    fs::write(saved.join("system.toml"), system([("api", 1), ("db", 1)])).unwrap();
    for (name, content) in files {
        fs::write(saved.join(name), content).unwrap();
    }
    fs::write(project.path().join("system.toml"), system(roles)).unwrap();
    Case::from_args(&RunArgs::parse(&[format!("--replay={}", saved.display())]).unwrap())
}

#[test]
fn node_numbers_of_an_earlier_release_get_their_roles() {
    let run = r#"{"verdict": "invalid", "roles": {"api": ["n1"], "db": ["n2"]}}"#;
    let report = r#"{"format": 1, "engine": "run", "name": "", "faults": [], "threads": 1,
        "setup": {"system": "system.toml", "origin": "./system.toml"}}"#;
    let history = r#"{"f": "roles", "value": {"api": ["n1"], "db": ["n2"]}}"#;
    let report = [("finding.json", report), ("system.toml", "broken = true"), ("history.jsonl", history)];
    let error = replay_with_roles(&report[..2], [("api", 2), ("db", 1)]).unwrap_err();
    assert!(error.why().contains("roles are unknown"), "{}", error.why());

    for metadata in [&[("results.json", run)][..], &report[..1], &report] {
        let schedule = replay_with_roles(metadata, [("api", 2), ("db", 1)]).unwrap().schedule.unwrap();
        assert!(schedule.contains(r#"nodes = ["db"]"#), "{schedule}");
        let error = replay_with_roles(metadata, [("api", 1), ("cache", 1)]).unwrap_err();
        assert!(error.why().contains("no longer exists (unknown role `db`"), "{}", error.why());
    }
}

#[test]
fn saved_run_belongs_to_the_checkout_that_holds_it() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path().canonicalize().unwrap();
    let case = serde_json::json!({ "format": 2, "chosen": { "system": root.join("first/system.toml") } });
    for checkout in ["first", "second"].map(|name| root.join(name)) {
        fs::create_dir_all(checkout.join("known")).unwrap();
        fs::write(checkout.join(".git"), "").unwrap();
        fs::write(checkout.join("system.toml"), "").unwrap();
        fs::write(checkout.join("known").join(FILE), case.to_string()).unwrap();
    }
    let [first, second] = ["first/known", "second/known"].map(|run| Case::read(&root.join(run)).unwrap());
    assert_eq!(Path::new(second.chosen.common.system()), root.join("second/system.toml"));

    // The system files have no `name` key, so their different directories make them different systems.
    let saved = Identity::read(&root.join("second/known")).unwrap();
    assert!(saved.matches(&Identity::from_case(&second)));
    assert!(!saved.matches(&Identity::from_case(&first)));
}

#[test]
fn old_chain_stays_old_when_it_is_saved_again() {
    let mut case = Case::from_json(r#"{"format":2,"chosen":{"chain":3}}"#).unwrap();
    assert!(Case::from_json(&case.to_json()).unwrap().has_old_chain);
    case.has_old_chain = false;
    assert!(!Case::from_json(&case.to_json()).unwrap().has_old_chain);
}

#[test]
fn old_repeatable_read_stays_snapshot_isolation_when_it_is_saved_again() {
    let mut case = Case::from_json(r#"{"format":2,"chosen":{"isolation":"repeatable-read"}}"#).unwrap();
    assert!(Case::from_json(&case.to_json()).unwrap().has_old_level);
    case.has_old_level = false;
    assert!(!Case::from_json(&case.to_json()).unwrap().has_old_level);
}

#[test]
fn unnamed_files_in_one_directory_are_different_systems() {
    let directory = tempfile::tempdir().unwrap();
    let [queue, cache] = ["queue.toml", "cache.toml"].map(|name| {
        let file = directory.path().join(name);
        fs::write(&file, "").unwrap();
        let mut case = Case::default();
        case.chosen.common.system = Some(file.to_string_lossy().into_owned());
        Identity::from_case(&case)
    });
    assert!(queue.matches(&queue));
    assert!(!queue.matches(&cache));
}
