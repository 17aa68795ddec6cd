//! Brokers on machines of their own: network namespaces on a private bridge. See `machines.sh`.

use std::process::Output;

use crate::support::namespaces;

/// Runs a script in new namespaces, which end with it, together with all its processes.
pub(crate) fn on_machines(script: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut shell = namespaces::bash(&format!("{}\n{script}", include_str!("machines.sh")));
    let output = shell.current_dir(&directory).env("HOME", directory.path()).output();
    let Output { status, stdout, stderr } = output.expect("timeout and unshare are installed");
    assert!(status.success(), "{script}\n{}", String::from_utf8_lossy(&[stdout, stderr].concat()));
}

/// Starts the commands of a page that end in `# on MACHINE`.
fn commands_of(page: &str) -> Vec<String> {
    let lines = page.lines().filter_map(|line| line.split_once("# on "));
    let commands: Vec<_> =
        lines.map(|(command, machine)| format!("serve {machine} {command}")).collect();
    assert_eq!(commands.len(), 3);
    commands
}

/// Writes and reads from machine e, through partitions that each of `brokers` leads.
fn round_trip(brokers: &[&str]) -> String {
    let count = brokers.len();
    format!(
        "export SYNOD_BROKERS={}:9092
         on e synod cluster health --wait=60 | grep 'healthy: {count} brokers'
         on e synod topic create orders -p {count}
         for p in $(seq 0 {}); do echo $p | on e synod produce orders -p $p; done
         [ $(on e synod consume orders -o beginning -e | wc -l) = {count} ]",
        brokers[count - 1],
        count - 1,
    )
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn the_manual_forms_a_cluster_on_three_machines_and_adds_a_fourth() {
    let page = include_str!("../../../docs/deployment.md");
    let join = page.split('`').find(|it| it.starts_with("synod serve --join")).expect("a line");
    // Debian and Ubuntu resolve a machine's own name to loopback.
    let founders = commands_of(page).join("\n").replace(
        "serve b ",
        r#"sed 's/10.0.0.2/127.0.1.1/' hosts > b/hosts
           serve b unshare --mount sh -c 'mount --bind hosts /etc/hosts && exec "$@"' - "#,
    );
    let check = round_trip(&["a", "b", "c", "d"]);
    on_machines(&format!("{founders}\nready a b c\nserve d {join}\nready d\n{check}"));
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn the_manual_grows_one_broker_to_three_machines() {
    let page = include_str!("../../../docs/cluster-operations.md");
    let [a, b, c] = &commands_of(page)[..] else { unreachable!() };
    let check = round_trip(&["a", "c", "b"]);
    on_machines(&format!(
        "{a}\n{b}\nready a b
         # A broker that cannot be reached takes no id, and one address of --join is enough.
         serve d synod serve --join a:9192 --peer-listen 127.0.0.1:9192
         says d 'cannot reach this broker at 127.0.0.1:9192'
         stop d
         {}
         says c '^synod ready node=3 .* peer=10.0.0.3:9192'
         stop b; serve b synod serve --node-id 2 --listen 0.0.0.0:9092
         says b '^synod ready node=2 .* peer=10.0.0.2:9192'
         {check}",
        c.replace("--join ", "--join unknown:9192,e:9192,"),
    ));
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn a_broker_that_other_machines_cannot_reach_is_not_joined() {
    on_machines(
        "serve a synod serve
         serve b synod serve --peer-listen 0.0.0.0:9192 --advertise localhost:9092
         ready a b
         serve c synod serve --join a:9192,b:9192
         says c 'a:9192: .* peer_listen; through b:9192: it advertises localhost:9192 .* peer_advertise'",
    );
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn a_cluster_forms_although_every_dns_lookup_waits_for_a_silent_name_server() {
    on_machines(
        "silence_dns
         for it in 1:a 2:b; do
             serve ${it#*:} synod serve --node-id ${it%:*} --cluster 1@a:9192,2@b:9192
         done
         ready a b",
    );
}

#[test]
#[ignore = "interop: needs ip, and root or user namespaces"]
fn brokers_wait_for_dns_names_that_are_late_or_stale() {
    on_machines(
        r#"start() {
             serve $1 synod serve --node-id $2 --cluster 1@a:9192,2@b:9192 --peer-listen $3:9192
         }
         names 10.0.0.2=b
         start a 1 a
         says a 'cannot resolve a'
         names 10.0.0.3=a 10.0.0.2=b
         says a '10.0.0.3 is not an address of this machine'
         names 10.0.0.1=a 10.0.0.1=b
         says a 'address is this broker.s own.*DNS record may be stale'
         names 10.0.0.1=a 10.0.0.2=b
         start b 2 b
         ready a b

         # Broker 2 moves to machine c, and its name leads to broker 1 meanwhile.
         stop b; cp -a b/synod-data c/
         names 10.0.0.1=a 10.0.0.1=b
         stop a; start a 1 a
         says a 'address is this broker.s own.*DNS record may be stale'
         start c 2 0.0.0.0
         says c 'cannot verify it'
         names 10.0.0.1=a 10.0.0.3=b
         ready a c"#,
    );
}
