//! Takes three replicas through a failover, and prints their messages.
//!
//! ```text
//! cargo run -p synod-paxos --example failover
//! ```
//!
//! A leader decides a batch together with one follower, and is cut off. The other follower becomes
//! the next leader although it lacks that batch, and finds it in phase 1. When the old leader
//! returns, it loses only the batch that no majority had accepted.

use std::collections::VecDeque;
use std::error::Error;

use synod_paxos::{
    Ballot, Batch, Durable, Message, NodeId, Output, Proposal, Replica, ReplicaConfig, ReplicaSet,
    Role,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const A: NodeId = NodeId(0);
const B: NodeId = NodeId(1);
const C: NodeId = NodeId(2);

/// The core does no IO. This is the runtime around it: logs in memory, and a queue as the network.
struct Cluster {
    replicas: [Replica; 3],
    logs: [Vec<Batch>; 3],
    network: VecDeque<(NodeId, NodeId, Message)>,
}

impl Cluster {
    fn replica(&mut self, node: NodeId) -> &mut Replica {
        &mut self.replicas[node.0 as usize]
    }

    /// In a broker, the controller assigns leaders. Any choice is safe.
    fn assign_leader(&mut self, node: NodeId, round: u32) -> Result {
        let voters = ReplicaSet::new(&[A, B, C]);
        self.replica(node).handle_leader_assigned(Ballot::new(round, node), voters)?;
        self.execute_outputs(node)
    }

    fn produce(&mut self, leader: NodeId, count: u32) -> Result {
        self.replica(leader).handle_propose(&[Proposal { count, size: 100, checksum: 0 }])?;
        self.execute_outputs(leader)
    }

    /// Delivers messages until none is left. Those from or to other nodes are lost.
    fn deliver_between(&mut self, connected: &[NodeId]) -> Result {
        while let Some((from, to, message)) = self.network.pop_front() {
            let arrives = connected.contains(&from) && connected.contains(&to);
            let fate = if arrives { "" } else { " (lost)" };
            println!("  {} -> {}  {}{fate}", name(from), name(to), describe(&message));
            if arrives {
                self.replica(to).handle_message(from, message)?;
                self.execute_outputs(to)?;
            }
        }
        Ok(())
    }

    /// Every write is durable at once here, so no message has to wait for a sync.
    fn execute_outputs(&mut self, node: NodeId) -> Result {
        let replica = &mut self.replicas[node.0 as usize];
        let log = &mut self.logs[node.0 as usize];
        while let Some(output) = replica.poll_output() {
            match output {
                Output::Send { to, message, .. } => self.network.push_back((node, to, message)),
                Output::Promise { write, .. } => replica.handle_written(write),
                Output::Append { write, batches } => {
                    log.extend(batches);
                    replica.handle_written(write);
                }
                Output::Truncate { write, end } => {
                    println!("  {} truncates its log at offset {end}", name(node));
                    log.retain(|batch| batch.end <= end);
                    replica.handle_written(write);
                }
                Output::Read { read, from, end, .. } => {
                    let wanted = log.iter().filter(|batch| (from..end).contains(&batch.base));
                    replica.handle_read(read, wanted.copied().collect())?;
                }
                Output::Decided { end } => println!("  {} has decided 0..{end}", name(node)),
                Output::RoleChanged { role: Role::Leader { ready: true, .. }, .. } => {
                    println!("  {} is ready to lead", name(node));
                }
                Output::RoleChanged { .. } => {}
                Output::RestartLog { .. } | Output::Delete { .. } => {
                    unreachable!("this example deletes no records")
                }
            }
        }
        Ok(())
    }
}

fn name(node: NodeId) -> char {
    ['A', 'B', 'C'][node.0 as usize]
}

fn describe(message: &Message) -> String {
    let content = match message {
        Message::Prepare(_) => "Prepare".into(),
        Message::Promise(promise) => format!("Promise, my log ends at {}", promise.durable_end),
        Message::Read(read) => format!("Read {}..{}", read.from, read.end),
        Message::Entries(entries) => format!("Entries {}", offsets(&entries.batches)),
        Message::Adopt(adopt) => format!("Adopt my log up to {}", adopt.adopted_end),
        Message::Accept(accept) => format!("Accept {}", offsets(&accept.batches)),
        Message::Accepted(accepted) => format!("Accepted up to {}", accepted.durable_end),
        Message::Decide(decide) => format!("Decide up to {}", decide.decided_end),
        other => format!("{other:?}"),
    };
    let Ballot { round, node } = message.ballot();
    format!("{round}@{}  {content}", name(node))
}

fn offsets(batches: &[Batch]) -> String {
    let describe =
        |batch: &Batch| format!("{}..{} of round {}", batch.base, batch.end, batch.round);
    Vec::from_iter(batches.iter().map(describe)).join(", ")
}

fn main() -> Result {
    let mut cluster = Cluster {
        replicas: [A, B, C].map(|node| Replica::new(ReplicaConfig::new(node), Durable::default())),
        logs: Default::default(),
        network: VecDeque::new(),
    };

    println!("1. Phase 1: A gets the promises for round 1.");
    cluster.assign_leader(A, 1)?;
    cluster.deliver_between(&[A, B, C])?;

    println!("\n2. Phase 2: A and B are a majority, so they decide three records without C.");
    cluster.produce(A, 3)?;
    cluster.deliver_between(&[A, B])?;
    let acknowledged = cluster.logs[0][0];

    println!("\n3. A appends two more records, and is cut off before any other replica has them.");
    cluster.produce(A, 2)?;
    cluster.deliver_between(&[B, C])?;

    println!("\n4. C, whose log is empty, is assigned round 2. It finds the decided records on B.");
    cluster.assign_leader(C, 2)?;
    cluster.deliver_between(&[B, C])?;

    println!("\n5. C decides another record, at an offset that A has used too.");
    cluster.produce(C, 1)?;
    cluster.deliver_between(&[B, C])?;

    println!("\n6. A is back. C repeats its Prepare after two ticks, and replaces A's last batch.");
    for _ in 0..2 {
        cluster.replica(C).handle_tick();
        cluster.execute_outputs(C)?;
    }
    cluster.deliver_between(&[A, B, C])?;

    println!("\nAll logs: {}", offsets(&cluster.logs[0]));
    assert!(cluster.logs.iter().all(|log| *log == cluster.logs[0] && log[0] == acknowledged));
    assert!(cluster.replicas.iter().all(|replica| replica.decided_end() == 4));
    Ok(())
}

#[test]
fn decided_batch_survives_the_failover() -> Result {
    main()
}
