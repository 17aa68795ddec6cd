//! Clients that run the job `probe`, and how long each of their roles has stalled.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use serde_json::json;

use super::TOPIC;
use crate::interop::client::Client;

const PACE: Duration = Duration::from_millis(200);
const ROLES: [&str; 5] = ["producer", "member", "consumer", "member-848", "worker"];

pub(super) type Settings = BTreeMap<&'static str, &'static str>;

/// A role's stall is the age of the newest record that it has finished. So a role that only works
/// off a backlog has not recovered yet.
#[derive(Debug, Default, Clone, Copy)]
struct Role {
    newest: Duration,
    longest_stall: Duration,
}

impl Role {
    fn finish(&mut self, timestamp: Duration, now: Duration) {
        *self = Role { newest: self.newest.max(timestamp), longest_stall: self.stall(now) };
    }

    fn stall(&self, now: Duration) -> Duration {
        self.longest_stall.max(now.saturating_sub(self.newest))
    }
}

/// One client's process, which is killed when this is dropped.
#[derive(Debug)]
struct Probe {
    client: Client,
    child: Child,
    roles: Arc<Mutex<BTreeMap<&'static str, Role>>>,
}

impl Probe {
    fn start(client: Client, settings: &Settings, bootstrap: &str) -> Probe {
        let child = client.command().stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("the driver starts");
        let job = json!({
            "do": "probe", "id": client.name(), "topic": TOPIC, "pace_ms": PACE.as_millis(),
            "settings": settings,
        });
        let input = json!({ "bootstrap": bootstrap, "jobs": [job] }).to_string();
        child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("the driver reads");
        let names = if super::CLIENTS.contains(&client) { &ROLES[..] } else { &ROLES[..2] };
        let roles: BTreeMap<_, _> = names.iter().map(|name| (*name, Role::default())).collect();
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let probe = Probe { client, child, roles: Arc::new(Mutex::new(roles)) };
        let roles = probe.roles.clone();
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let (name, timestamp) = line.split_once(' ').expect("a role and a timestamp");
                let timestamp = Duration::from_millis(timestamp.parse().expect("a timestamp"));
                let mut roles = roles.lock().expect("no panic");
                roles.get_mut(name).expect("a known role").finish(timestamp, now());
            }
        });
        probe
    }

    fn has_reached(&mut self, time: Duration) -> bool {
        let status = self.child.try_wait().expect("a child process");
        assert_eq!(status, None, "{:?} has exited", self.client);
        self.roles.lock().expect("no panic").values().all(|role| role.newest >= time)
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        let _ = (self.child.kill(), self.child.wait());
    }
}

#[derive(Debug)]
pub(super) struct Probes(Vec<Probe>);

impl Probes {
    pub(super) fn start(clients: &[(Client, Settings)], bootstrap: &str) -> Probes {
        Probes(
            clients.iter().map(|(it, settings)| Probe::start(*it, settings, bootstrap)).collect(),
        )
    }

    /// Waits until every role has finished a record that is written after `delay`. Returns false
    /// after `timeout`.
    pub(super) fn wait(&mut self, delay: Duration, timeout: Duration) -> bool {
        let (time, started) = (now() + delay, Instant::now());
        while !self.0.iter_mut().all(|probe| probe.has_reached(time)) {
            if started.elapsed() > timeout {
                return false;
            }
            thread::sleep(PACE);
        }
        true
    }

    pub(super) fn reset(&self) {
        for probe in &self.0 {
            let mut roles = probe.roles.lock().expect("no panic");
            roles.values_mut().for_each(|role| *role = Role { newest: now(), ..Role::default() });
        }
    }

    /// Prints the longest stalls since the last reset. Returns those above `limit`.
    pub(super) fn report(&self, case: &str, limit: Duration) -> Vec<String> {
        let mut late = Vec::new();
        for Probe { client, roles, .. } in &self.0 {
            let (case, mut figures) = (format!("{case}, {}", client.name()), Vec::new());
            for (name, role) in roles.lock().expect("no panic").iter() {
                let stall = role.stall(now());
                let figure = format!("{name} {:.1} s", stall.as_secs_f32());
                late.extend((stall > limit).then(|| format!("{case}: {figure}")));
                figures.push(figure);
            }
            println!("FIGURE {case}: {}", figures.join(", "));
        }
        late
    }
}

fn now() -> Duration {
    UNIX_EPOCH.elapsed().expect("a clock after 1970")
}

#[test]
fn a_stall_lasts_until_a_new_record_is_finished() {
    let at = Duration::from_secs;
    let mut role = Role::default();
    role.finish(at(1), at(1));
    role.finish(at(0), at(5));
    role.finish(at(9), at(9));
    assert_eq!(role.stall(at(10)), at(8));
    assert_eq!(role.stall(at(30)), at(21), "a stall that has not ended counts too");
}
