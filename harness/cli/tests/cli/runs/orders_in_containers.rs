//! Tests the `orders` example in containers, and checks that the harness doesn't disturb a copy of the same
//! stack that is already running under Compose.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::machine::{PYTHON_PATH, has_containers};
use super::orders::{NO_OUTBOX, Project, UNPAID, assert_only_violates};
use super::{EXAMPLES, Run};

const TIMEOUT: Duration = Duration::from_mins(3);
const IMAGES_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/runs/orders_images.sh");

/// Defines a shell function for the version of Compose that the harness would choose.
const COMPOSE: &str = r#"compose() {
    if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi
}"#;

const PLACE_ORDER: &str = r#"compose exec -T api python3 -c '
import urllib3, uuid
headers = {"Idempotency-Key": str(uuid.uuid4())}
response = urllib3.request("POST", "http://127.0.0.1:8000/orders", json={"cents": 42}, headers=headers, timeout=60)
assert response.status == 201, response.data'"#;

/// Prints the containers, the images that their tags refer to, and the data.
const SNAPSHOT: &str = "containers=$(compose ps -q | sort)
    docker inspect -f '{{.Name}} {{.Id}} {{.State.Status}} {{.State.StartedAt}}' $containers
    docker image inspect -f '{{.Id}}' $(docker inspect -f '{{.Config.Image}}' $containers)
    compose exec -T db psql -c 'TABLE orders' -c 'TABLE outbox' -c 'TABLE provider.charges'
    compose exec -T broker redis-cli info commandstats | grep cmdstat_lpush";

/// The stack that a developer has left running. Dropping it removes the stack and all images of the test.
struct RunningCopy<'a> {
    project: &'a Project,
    name: String,
}

impl RunningCopy<'_> {
    fn start(project: &Project) -> RunningCopy<'_> {
        let name = format!("harness-test-{:x}", rand::random::<u64>());
        // The harness reads `.env` too, so it sees the names of this copy's volumes and network.
        fs::write(project.path(".env"), format!("COMPOSE_PROJECT_NAME={name}\n")).unwrap();
        project.edit("compose.yaml", "127.0.0.1:8000:8000", "127.0.0.1::8000");

        let copy = RunningCopy { project, name };
        copy.shell(&format!("sh '{IMAGES_SCRIPT}' {}; compose up --detach", copy.name));
        copy.wait_for("docker inspect -f '{{.State.Health.Status}}' $(compose ps -q) | sort -u", "healthy");
        copy
    }

    fn command(&self, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{COMPOSE}\n{script}")]).current_dir(self.project.path("."));
        // Inherited variables override `.env`, and must not point `compose down` at another project.
        shell.env("PATH", &*PYTHON_PATH).env_remove("COMPOSE_PROJECT_NAME").env_remove("COMPOSE_FILE");
        shell
    }

    #[track_caller]
    fn shell(&self, script: &str) -> String {
        let run = Run::from_command(&mut self.command(script));
        assert_eq!(run.code, Some(0), "{script}: {run}");
        run.stdout
    }

    #[track_caller]
    fn wait_for(&self, script: &str, expected: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while self.shell(script).trim() != expected {
            assert!(
                Instant::now() < deadline,
                "`{script}` never printed {expected}:\n{}",
                self.shell("compose logs")
            );
            thread::sleep(Duration::from_secs(1));
        }
    }

    /// Places an order, and waits until it is paid.
    fn place_order(&self) {
        self.shell(PLACE_ORDER);
        self.wait_for("compose exec -T db psql -Atc 'SELECT bool_and(paid) FROM orders'", "t");
    }
}

impl Drop for RunningCopy<'_> {
    fn drop(&mut self) {
        let _ = self.command("compose down --volumes --timeout 0").output();
        let remove_images = format!("docker image rm --force $(docker images -q -f label={})", self.name);
        let _ = self.command(&remove_images).output();
    }
}

#[test]
#[ignore = "night: a search and a recheck make many real runs in containers"]
fn bug_is_found_and_fixed_without_harming_a_running_copy() {
    if !has_containers() {
        return;
    }
    let project = Project::correct();
    project.introduce(NO_OUTBOX);
    let copy = RunningCopy::start(&project);
    copy.place_order();
    let before = copy.shell(SNAPSHOT);

    let search = project.harness("search --system containers.toml --fail-fast");
    // Check that the running stack is unharmed before checking the verdict. Nightly CI retries a search that
    // missed the bug, which would hide the damage.
    assert_eq!(copy.shell(SNAPSHOT), before);
    search.assert_invalid_with_luck();
    assert_only_violates(&search, UNPAID);
    project.move_to_known("histories/runs/latest-search/finding-1");

    project.fix(NO_OUTBOX);
    project.assert_recheck(0, "fixed");
    assert_eq!(copy.shell(SNAPSHOT), before);
    copy.place_order();
}

/// `containers.toml` and `system.toml` duplicate their operations and invariants, because a system file can't
/// import them. The two copies must stay equal.
#[test]
fn containers_and_processes_get_the_same_test() {
    let [containers, processes] = ["containers.toml", "system.toml"].map(|file| {
        fs::read_to_string(format!("{EXAMPLES}/orders/{file}")).unwrap().parse::<toml::Table>().unwrap()
    });
    for key in ["defaults", "op", "invariant"] {
        assert_eq!(containers[key], processes[key]);
    }
}
