//! Writes the bug report of a project, moves it elsewhere, and loads its case again.

use std::fs;
use std::path::PathBuf;

use report::{Coverage, Kind, SavedEngine};
use tempfile::TempDir;
use workload::application::{self, Ruling};

use super::*;
use crate::args::RunArgs;
use crate::case::Identity;
use crate::plan::resolve;

const SYSTEM: &str = r#"
protocol = "command"
nodes = 1
templates = ["conf/server.conf"]
start = ["sh", "start.sh", "--admin-password", "hush1", "--tls-key", "server.key", "--host", "{host}"]
client = ["python3", "client.py", "../shared/words.txt"]
environment = { API_TOKEN = "hush2hush2", PRIMARY_KEY = "id", DB = "postgres://ann:hush3@db/shop" }
options.db-secret = { default = "hush4", about = "a password" }
"#;

const PROJECT: [(&str, &str); 11] = [
    ("db/system.toml", SYSTEM),
    ("db/conf/server.conf", "requirepass hush5\npassword_encryption scram\nport {port}\n"),
    (
        "db/start.sh",
        "# See NOTES.md\n. ./.env\nexec python3 \"$(dirname \"$0\")/server.py\" PROJECT/db/seed.json\n",
    ),
    ("db/server.py", "import json, store\npassword = args.password\n"),
    ("db/store.py", "PASSWORD = os.environ.get('DB_PASSWORD', 'hush6')\n"),
    ("db/client.py", "send(b'AUTH hush5')\nkey = op['key']\n"),
    ("db/seed.json", r#"{"limit": 100000, "pin_password": 4821}"#),
    ("db/server.key", "hush7"),
    ("db/.env", "SESSION_SECRET=hush8\n"),
    ("db/NOTES.md", "unrelated"),
    ("shared/words.txt", "one two"),
];

const HISTORY_LINE: &str = r#"{"index":0,"time":4821,"process":0,"type":"invoke","f":"write","node":"n1","value":{"limit":100000,"said":"hush1 hush9"}}"#;

/// Returns a directory with the project, and with its bug report in `known/lost`.
fn project_with_report() -> (TempDir, PathBuf) {
    let project = tempfile::tempdir().unwrap();
    let root = project.path().canonicalize().unwrap();
    let log = "0.0 n1 | hush1 hush2hush2 hush3 hush4 hush5 hush6 hush7 hush8 hush9 in PROJECT/db/store.py\n";
    for (name, content) in
        PROJECT.into_iter().chain([("run/history.jsonl", HISTORY_LINE), ("run/nodes.log", log)])
    {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content.replace("PROJECT", root.to_str().unwrap())).unwrap();
    }
    let system = format!("--system={}/db/system.toml", root.display());
    let words = [&system, "--set=user-password=hush9", "--set=max-keys=100000"].map(str::to_owned);
    let case = Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap();
    let plan = resolve(&case).unwrap();
    let directory = RunDirectory::create(&root.join("known"), "lost").unwrap();
    let report = BugReport {
        case: &case,
        plan: &plan,
        password: None,
        steps: &[],
        finding: &Finding::new(Kind::History, "history: <b>lost</b> write", "n1 said hush1"),
        saved: &SavedFinding::new(SavedEngine::Run, "history: lost write", &Coverage::default()),
        run: &root.join("run"),
        results: &runner::Observed::default().into_record(&plan.layout, 0, report::RunVerdict::Invalid),
    };
    report.write(&directory).unwrap();
    (project, directory.path().to_owned())
}

/// Returns the content of every file below a directory, by its relative path.
fn contents(directory: &Path) -> std::collections::BTreeMap<String, String> {
    let mut files = std::collections::BTreeMap::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(path) = pending.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            pending.extend(entries.map(|entry| entry.unwrap().path()));
        } else {
            let name = path.strip_prefix(directory).unwrap().to_str().unwrap();
            files.insert(name.to_owned(), fs::read_to_string(&path).unwrap());
        }
    }
    files
}

#[test]
fn report_has_the_needed_files_but_no_secret_and_no_local_path() {
    let (project, report) = project_with_report();
    let files = contents(&report);
    let expected = "README.md case.json db/client.py db/conf/server.conf db/seed.json db/server.py db/start.sh db/store.py \
                    db/system.toml finding.json history.jsonl nodes.log shared/words.txt";
    assert_eq!(itertools::join(files.keys(), " "), expected);
    let project_name = project.path().file_name().unwrap().to_str().unwrap();
    for (name, text) in &files {
        assert!(!text.contains("hush") && !text.contains(project_name), "{name}:\n{text}");
    }

    assert_eq!(files["db/client.py"], "send(b'AUTH __SECRET_REQUIREPASS__')\nkey = op['key']\n");
    assert_eq!(files["db/server.py"], PROJECT[3].1);
    assert_eq!(files["db/seed.json"], r#"{"limit": 100000, "pin_password": "__SECRET_PIN_PASSWORD__"}"#);
    assert!(files["db/conf/server.conf"].contains("password_encryption scram"));
    assert!(files["db/system.toml"].contains(r#"PRIMARY_KEY = "id""#));
    let line: serde_json::Value = serde_json::from_str(&files["history.jsonl"]).unwrap();
    assert_eq!((&line["time"], &line["value"]["limit"]), (&4821.into(), &100_000.into()));

    let readme = &files["README.md"];
    assert!(
        readme.lines().next().unwrap().ends_with(r": \<b\>lost\</b\> write, without any fault"),
        "{readme}"
    );
    for line in [
        "SECRET_USER_PASSWORD",
        "db/.env: it may hold keys or passwords",
        "harness recheck . --system ./db/system.toml",
    ] {
        assert!(readme.contains(&format!("\n    {line}\n")), "{line}: {readme}");
    }
}

const APPLICATION: &str = r#"
protocol = "http"
connect-to = "api"
op.add = { request = "POST /", arguments.id = "unique" }
role.api = { nodes = 1, start = ["true"], environment = { API_TOKEN = "hush1hush1" } }
role.cache = { system = "redis", nodes = 1 }
role.db = { system = "postgres", nodes = 1 }
invariant = [{ name = "paid", sql = "SELECT 1" }, { name = "paid once", sql = "SELECT 2" }]
"#;

#[test]
fn report_has_the_query_the_crash_model_and_the_files_of_each_role() {
    let project = tempfile::tempdir().unwrap();
    let start = serde_json::json!({ "program": "sh", "arguments": ["start.sh"] });
    for (name, content) in [
        ("system.toml", APPLICATION),
        (
            "run/run.json",
            &serde_json::json!({ "nodes": { "n1": start, "n2": start, "n3": start } }).to_string(),
        ),
        ("run/systems/redis/start.sh", "exec short"),
        ("run/systems/postgres/start.sh", &"exec long hush1hush1\n".repeat(30)),
        ("run/nodes/n3/after-power/1.txt", "lost a page"),
        ("run/nodes/n3/after-power/2.txt", "lost a file"),
    ] {
        let path = project.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    let system = format!("--system={}/system.toml", project.path().display());
    let case = Case::from_args(&RunArgs::parse(&[system]).unwrap()).unwrap();
    // Systems from the catalog must be installed, even though this test starts none of them.
    let mut plan = match resolve(&case) {
        Err(error) if error.why().contains("is not installed") => {
            println!("skipped: {}", error.why());
            return;
        }
        resolved => resolved.unwrap(),
    };
    plan.disks.faulty.rules.names = faulty_disk::model::NameModel::Posix;
    let directory = RunDirectory::create(project.path(), "report").unwrap();
    let mut results = crate::conditions::tests::run(&["api", "cache", "db"], &[("power", 3)]);
    for name in ["paid", "paid once"] {
        results.details.invariants.push(application::Finding::new(name, Ruling::Invalid, String::new()));
    }
    let report = BugReport {
        case: &case,
        plan: &plan,
        password: None,
        steps: &[],
        finding: &Finding::new(Kind::Invariant, "invariant: paid once", "see nodes/n3/after-power/2.txt"),
        saved: &SavedFinding::new(SavedEngine::Run, "invariant: paid once", &Coverage::default()),
        run: &project.path().join("run"),
        results: &results,
    };
    report.write(&directory).unwrap();

    let files = contents(directory.path());
    let readme = &files["README.md"];
    for part in [
        "This query returns no rows:\n    SELECT 2\n",
        "see attachments/n3-power-failure-2.txt",
        "Start 3 nodes: api (n1), cache (n2) and db (n3).",
        "`--crash-model posix`",
        "This is the start.sh of cache (n2):\n\n    exec short\n",
        "The start.sh of db (n3) is [attached](attachments/n3-start.sh).",
    ] {
        assert!(readme.contains(part), "{part}: {readme}");
    }
    assert_eq!(readme.matches("exec ").count(), 1, "{readme}");
    assert_eq!(files["attachments/n3-power-failure-2.txt"], "lost a file");
    assert!(files["attachments/n3-start.sh"].starts_with("exec long"));
    assert!(files.values().all(|text| !text.contains("hush") && !text.contains("lost a page")));
}

#[test]
fn compose_project_contributes_only_configuration_and_code() {
    let project = tempfile::tempdir().unwrap();
    for (name, content) in [
        ("compose.yaml", "env_file: web.conf\nextends: base.yaml\nvolumes: ['./users.csv:/users.csv']"),
        ("base.yaml", "env_file: envs/production\nvolumes: ['./orders.json:/orders.json']"),
        ("web.conf", "mode=live"),
        ("envs/production", "# Live\nMODE=live"),
        ("users.csv", "1,ann"),
        ("state/db.conf", "dbfilename rows.xml"),
        ("state/rows.xml", "<ann/>"),
        ("init/schema.sql", "CREATE TABLE users ();"),
        ("init/rows.sql", "-- Dumping data for table `users`"),
        ("init/users.json", "{}"),
        ("init/seed.sql", "CREATE TABLE a (name text); insert into a\nvalues('ann');"),
        ("init/copy.sql", "COPY a FROM stdin;\nann"),
        ("init/trigger.sql", "CREATE FUNCTION f() AS $$ BEGIN INSERT INTO a VALUES (NEW.name); END $$;"),
        ("orders.json", r#"[{"customer": "ann"}]"#),
    ] {
        let path = project.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    let paths = [("web.conf", true), ("state", true), ("state/db.conf", false), ("init", false)];
    let paths = paths.map(|(name, is_private)| (project.path().join(name), is_private));

    let files = SystemFiles::collect(&project.path().join("compose.yaml"), &paths).unwrap();
    let copied = itertools::join(files.contents.keys().map(|path| path.display()), " ");
    assert_eq!(copied, "base.yaml compose.yaml init/schema.sql init/trigger.sql state/db.conf");
    assert!(files.omitted.contains_key(Path::new("init/users.json")));
}

#[test]
fn replay_tests_the_project_unless_the_copy_is_alone() {
    let (project, report) = project_with_report();
    let system = |report: &Path| PathBuf::from(Case::read(report).unwrap().chosen.common.system());
    assert_eq!(system(&report), project.path().canonicalize().unwrap().join("db/system.toml"));

    let elsewhere = tempfile::tempdir().unwrap();
    let moved = elsewhere.path().canonicalize().unwrap().join("report");
    fs::rename(&report, &moved).unwrap();
    assert_eq!(system(&moved), moved.join("db/system.toml"));

    fs::rename(&moved, &report).unwrap();
    fs::write(report.join("db/conf/server.conf"), "port {port}\n").unwrap();
    assert_eq!(system(&report), project.path().canonicalize().unwrap().join("db/system.toml"));
}

#[test]
fn report_matches_its_system_and_settings_in_any_checkout() {
    let (_project, report) = project_with_report();
    let matches = |directory: &str, first_line: &str, settings: &str| {
        let checkout = tempfile::tempdir().unwrap();
        let file = checkout.path().join(directory).join("renamed.toml");
        fs::create_dir(file.parent().unwrap()).unwrap();
        fs::write(&file, format!("{first_line}{SYSTEM}")).unwrap();
        let mut words = vec![format!("--system={}", file.display())];
        words.extend(settings.split_whitespace().map(|setting| format!("--set={setting}")));
        let case = Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap();
        Identity::read(&report).unwrap().matches(&Identity::from_case(&case))
    };
    assert!(matches("db", "# edited", "max-keys=100000 user-password=another"));
    assert!(!matches("cache", "", "max-keys=100000"));
    assert!(!matches("db", "name = 'cache'", "max-keys=100000"));
    for settings in ["", "max-keys=5", "max-keys=100000 sync=always"] {
        assert!(!matches("db", "", settings), "{settings}");
    }
}
