//! The manual's steps for securing a running cluster, with other ports and paths.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use synod_broker::local_cluster::port::Port;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::{ClientConfig, Cluster};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::site::Site;

/// The fenced blocks of a section, without their languages.
fn blocks<const N: usize>(page: &'static str, title: &str) -> [&'static str; N] {
    let section = page.split("\n## ").find(|it| it.starts_with(title)).expect(title);
    let blocks = section.split("\n```").skip(1).step_by(2);
    let blocks: Vec<_> = blocks.filter_map(|it| Some(it.split_once('\n')?.1)).collect();
    blocks.try_into().expect("so many blocks")
}

fn port() -> Port {
    Port::reserve().expect("a free port")
}

/// A broker whose settings are all in its file.
struct Node {
    id: usize,
    plain: Port,
    secure: Port,
    peer: Port,
    process: Option<Child>,
}

impl Node {
    fn restart(&mut self, site: &Site, settings: &str) {
        if let Some(process) = &mut self.process {
            kill_process(Pid::from_child(process), Signal::TERM).expect("it runs");
            assert!(process.wait().expect("it ends").success());
        }
        let id = self.id;
        let settings = settings
            .replace("0.0.0.0:9092", &self.plain.address().to_string())
            .replace("0.0.0.0:9093", &self.secure.address().to_string())
            .replace("/etc/synod", "tls")
            .replace("node-1", &format!("node-{id}"));
        site.write(&format!("{id}.toml"), &settings);
        let line =
            format!("serve -c {id}.toml --node-id {id} --data-dir {id} --http-listen 127.0.0.1:0");
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
        command.env_clear().current_dir(site.path("")).args(line.split(' '));
        command.args(["--log-level=error", "--set=audit.file=audit"]).stdout(Stdio::null());
        self.process = Some(command.spawn().expect("it starts"));
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

/// Writes the numbers from `next` on until it is told to stop, and none may fail. Tells the next.
async fn write(config: ClientConfig, mut next: u64) -> (oneshot::Sender<()>, JoinHandle<u64>) {
    let cluster = Cluster::connect(config).await.expect("a broker");
    let producer = Producer::new(cluster, ProducerConfig::default()).expect("a producer");
    let (stop, mut stopped) = oneshot::channel();
    let writing = tokio::spawn(async move {
        while stopped.try_recv().is_err() {
            let record = ProducerRecord::new("orders").value(next.to_string());
            producer.send(record).await.expect("space").await.expect("it is written");
            next += 1;
        }
        next
    });
    (stop, writing)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_open_cluster_is_closed_while_a_client_writes() {
    let page = include_str!("../../../docs/security.md");
    let [first, commands, second, third] = blocks(page, "Enable TLS, SASL and ACLs on a running");
    let site = Site::new();
    let mut nodes =
        [1, 2, 3].map(|id| Node { id, plain: port(), secure: port(), peer: port(), process: None });
    let list = nodes.each_ref().map(|it| format!("{}@{}", it.id, it.peer.address())).join(",");
    let (plain, secure) =
        (nodes[0].plain.address().to_string(), nodes[0].secure.address().to_string());
    let mut settings = vec![format!("cluster = '{list}'"), "groups.offsets_partitions = 1".into()];
    for node in &mut nodes {
        node.restart(&site, &format!("listen = '0.0.0.0:9092'\n{}", settings.join("\n")));
    }
    let mut roll = |step: &str, access: &str| {
        settings
            .retain(|old| !step.lines().any(|new| new.split(' ').next() == old.split(' ').next()));
        settings.extend(step.lines().map(Into::into));
        for node in &mut nodes {
            node.restart(&site, &settings.join("\n"));
            site.run(&format!("synod cluster health --wait=60 {access}"));
        }
    };
    let by = |user| {
        format!("-b {secure} --tls-authority tls/ca.pem --user {user} --password-file password")
    };
    site.run(&format!(
        "synod cluster health --wait=60 -b {plain}; synod topic create orders -b {plain}"
    ));
    let (stop, writing) = write(ClientConfig::new([&plain]), 0).await;
    roll(first, &format!("-b {plain}"));
    site.run(&format!(
        "export SYNOD_BROKERS={plain}; tee admin.txt shop.txt < password\n{commands}"
    ));
    // All brokers have heard of the users and rules once they have followed the metadata.
    site.run(&format!("synod cluster health --wait=60 -b {plain}"));
    stop.send(()).unwrap();
    let open_count = writing.await.unwrap();
    let (stop, writing) = write(site.user(&secure, "shop"), open_count).await;
    roll(second, &by("admin"));
    roll(third, &by("admin"));
    stop.send(()).unwrap();
    let count = writing.await.unwrap();
    assert!(0 < open_count && open_count < count);
    let read = site.run(&format!("synod consume orders -g billing -e {}", by("shop")));
    assert!(read.lines().map(|line| line.parse::<u64>().unwrap()).eq(0..count), "{count}: {read}");
    site.run(&format!("! synod topic create other {}", by("shop")));
    assert!(nodes.iter().all(|node| TcpStream::connect(node.plain.address()).is_err()));
}
