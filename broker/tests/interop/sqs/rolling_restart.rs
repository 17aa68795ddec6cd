//! Restarts all brokers and all workers while jobs run. `TEST_JOB_SECONDS` is the least duration
//! of the long jobs, which in any case run from before the first restart until after the last.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::balancer::Balancer;
use super::{BROKERS, client, run_script, sources};
use crate::chaos::variable;
use crate::interop::install;
use crate::interop::world::{WAIT_TIMEOUT, World};
use crate::mirror::Cli;
use crate::support::requests::until_ok;

/// Each has its own kind of worker: Celery, sqs-consumer, the Go SDK and `synod queue work`.
const QUEUES: [&str; 4] = ["celery", "node", "go", "command"];

const JOB: &str = r#"name=$(cat); echo "$name" >> started
    case $name in *long*) until [ -e gate ]; do sleep 0.2; done;; *) sleep 0.1;; esac
    echo "$name" >> finished"#;

struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

struct Site {
    world: World,
    balancer: Balancer,
    sent: Vec<String>,
}

impl Site {
    fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        client(program, std::slice::from_ref(&self.balancer.url), &self.world.bootstrap())
    }

    fn start_workers(&self) -> [Worker; 4] {
        let [mut celery, mut node, mut synod] =
            ["python3", "node", "synod"].map(|it| self.command(it));
        celery.args("-m celery --app tasks worker --concurrency 2".split(' '));
        node.arg(sources().join("consumer.js"));
        node.env("NODE_PATH", install::npm("sqs-consumer", &sources()).join("node_modules"));
        synod.args("queue work command --concurrency 2 -- sh job".split(' '));
        [celery, node, self.command(install::go_program("sqs-go", &sources())), synod].map(
            |mut it| {
                it.current_dir(&self.world.directory).process_group(0).stdout(Stdio::null());
                Worker(it.spawn().expect("a worker starts"))
            },
        )
    }

    fn send(&mut self, name: &str, count: usize) {
        for queue in QUEUES {
            let jobs = Vec::from_iter((0..count).map(|it| format!("{queue}-{name}-{it}")));
            match queue {
                "celery" => run_script(self.command("python3"), "tasks.py", &jobs.join("\n")),
                _ => drop(
                    Cli(self.world.bootstrap()).feed(&format!("produce {queue}"), &jobs.join("\n")),
                ),
            }
            self.sent.extend(jobs);
        }
        self.sent.sort();
    }

    /// Waits until a file of [`JOB`] has all jobs, and requires that it has each only once.
    #[track_caller]
    fn expect_all(&self, file: &str) {
        let (began, mut jobs) = (Instant::now(), Vec::new());
        while jobs.len() < self.sent.len() && began.elapsed() < 2 * WAIT_TIMEOUT {
            std::thread::sleep(Duration::from_millis(50));
            let text = fs::read_to_string(self.world.directory.path().join(file));
            jobs = text.unwrap_or_default().lines().map(str::to_owned).collect();
        }
        jobs.sort();
        assert_eq!(jobs, self.sent, "{file}");
    }
}

fn stop(workers: &[Worker]) {
    workers
        .iter()
        .for_each(|it| kill_process(Pid::from_child(&it.0), Signal::TERM).expect("running"));
}

#[test]
#[ignore = "interop"]
fn rolling_restart_of_brokers_and_workers_repeats_no_job_and_makes_no_dead_letter() {
    let world = World::start_with(&BROKERS);
    let cli = Cli(world.bootstrap());
    fs::write(world.directory.path().join("job"), JOB).expect("a script");
    for queue in QUEUES {
        // A stopping Celery or sqs-consumer drops the response to its last poll.
        let deliveries = if ["celery", "node"].contains(&queue) { 5 } else { 1 };
        cli.run(&format!(
            "queue create {queue} --partitions 2 --lock-duration 15s --max-deliveries {deliveries}"
        ));
    }
    let mut site = Site { balancer: Balancer::start(&world), world, sent: Vec::new() };
    let mut generations = vec![site.start_workers()];
    site.send("long", 1);
    site.expect_all("started");
    let end = Instant::now() + Duration::from_secs(variable("TEST_JOB_SECONDS", 0));
    generations.push(site.start_workers());
    for node in 1..=3 {
        site.send(&format!("broker{node}"), 15);
        site.balancer.remove(node);
        assert!(site.world.brokers.stop(node, WAIT_TIMEOUT).is_some_and(|it| it.success()));
        site.world.restart(node.cast_signed());
        site.balancer.add(&site.world, node);
        cli.run("cluster health --wait=60");
    }
    site.send("workers", 15);
    generations.iter().for_each(|workers| stop(workers));
    generations.push(site.start_workers());
    site.expect_all("started");
    std::thread::sleep(end.saturating_duration_since(Instant::now()));
    fs::write(site.world.directory.path().join("gate"), "").expect("a file");
    for queue in QUEUES {
        let described =
            || crate::support::cli::json(&cli.run(&format!("queue describe {queue} --json")));
        until_ok(|| i16::from(described()[0]["lag"] != 0));
        assert_eq!(described()[0]["dead"], 0, "{queue}");
    }
    ["finished", "started"].into_iter().for_each(|file| site.expect_all(file));
}
