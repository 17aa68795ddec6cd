//! Model checks of reassignments. The controller takes each step at any permitted time, regardless
//! of which nodes are alive. Earlier leaders continue until they learn of it.

use synod_paxos::Learn;

use super::*;

/// A leader assignment, in the next round.
#[derive(Clone, Debug)]
struct Step {
    leader: u32,
    set: ReplicaSet,
    /// Whether the step waits until the previous step's leader has been ready.
    waits: bool,
}

#[derive(Clone, Debug)]
struct Changes {
    bounds: Bounds,
    /// The assignments in order. The first is complete in the initial state.
    steps: Vec<Step>,
    /// An adding replica that asks each voter once for what is decided.
    learner: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Changing {
    state: State,
    /// Number of steps taken. `led` and `served` are the last rounds with a leader and a ready one.
    taken: u32,
    led: u32,
    served: u32,
    asked: u8,
}

#[derive(Clone, Debug, PartialEq)]
enum Move {
    Usual(Action),
    Step,
    Ask(usize, usize),
}

impl Changes {
    fn take_step(&self, it: &mut Changing) {
        let Step { leader, set, .. } = self.steps[it.taken as usize].clone();
        it.taken += 1;
        it.state.with(&self.bounds, leader as usize - 1, |node| {
            node.assign_leader(ballot(it.taken, leader), set)
        });
    }
}

impl Model for Changes {
    type State = Changing;
    type Action = Move;

    fn init_states(&self) -> Vec<Changing> {
        let mut it =
            Changing { state: self.bounds.first_state(), taken: 0, led: 1, served: 1, asked: 0 };
        if let Some(at) = self.learner {
            it.state.with(&self.bounds, at, |node| {
                node.replica.as_mut().expect("the replica is running").set_learning(true);
                Effects::default()
            });
        }
        self.take_step(&mut it);
        while let Some(action) = self.bounds.quiet_action(&it.state) {
            it.state = self.bounds.step(it.state, action);
        }
        vec![it]
    }

    fn actions(&self, it: &Changing, moves: &mut Vec<Move>) {
        let mut usual = Vec::new();
        self.bounds.actions(&it.state, &mut usual);
        moves.extend(usual.into_iter().map(Move::Usual));
        if self
            .steps
            .get(it.taken as usize)
            .is_some_and(|next| !next.waits || it.served == it.taken)
        {
            moves.push(Move::Step);
        }
        let sources = self.steps[0].set.voters().iter().map(|voter| voter.0 as usize - 1);
        moves.extend(
            sources
                .filter(|at| it.asked & 1 << at == 0)
                .filter_map(|at| Some(Move::Ask(self.learner?, at))),
        );
    }

    fn next_state(&self, it: &Changing, action: Move) -> Option<Changing> {
        let mut it = it.clone();
        match action {
            Move::Usual(action) => it.state = self.bounds.step(it.state, action),
            Move::Step => self.take_step(&mut it),
            Move::Ask(learner, source) => {
                let replica =
                    it.state.nodes[learner].replica.as_ref().filter(|it| it.is_learning())?;
                let learn = Message::Learn(Learn {
                    ballot: replica.promised(),
                    from: replica.log_end(),
                    max_size: 1,
                });
                it.asked |= 1 << source;
                it.state.with(&self.bounds, source, |node| node.deliver(id(learner), learn));
            }
        }
        for node in it.state.nodes.iter().filter(|node| leads(node)) {
            it.led = it.led.max(promised(node).round);
            it.served =
                it.served.max(if node.is_ready_leader() { promised(node).round } else { 0 });
        }
        Some(it)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::sometimes(
                "the last step serves a batch",
                |model: &Changes, it: &Changing| {
                    it.served as usize == model.steps.len()
                        && it.state.decided.iter().any(|it| it.round == 1)
                },
            ),
            Property::always("nothing breaks", |_, it: &Changing| it.state.broken.is_none()),
            Property::always(WHOLE, |_, it: &Changing| {
                let mut newest = it
                    .state
                    .nodes
                    .iter()
                    .filter(|node| leads(node) && promised(node).round == it.led);
                newest.all(|node| node.disk.visible.batches.starts_with(&it.state.decided))
            }),
        ]
    }
}

const WHOLE: &str = "the newest leader has all that is decided";

/// Builds a step that does not wait. `before` lists the old voters.
fn step(leader: u32, voters: &[u32], before: &[u32], observers: &[u32]) -> Step {
    let nodes = |ids: &[u32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    Step {
        leader,
        set: ReplicaSet::joint(&nodes(voters), &nodes(before)).with_observers(&nodes(observers)),
        waits: false,
    }
}

/// Asserts that decided batches can be lost unless step `waits` waits, and that none is if it does.
fn holds_only_if_it_waits(mut changes: Changes, waits: usize) {
    let hasty =
        changes.clone().checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    assert!(hasty.discovery(WHOLE).is_some());
    changes.steps[waits].waits = true;
    let checker = changes.checker().spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_properties();
}

#[test]
fn shrinking_from_three_replicas_to_one_is_safe_with_a_crash() {
    let steps = vec![
        step(1, &[1, 2, 3], &[], &[]),
        step(3, &[3], &[1, 2, 3], &[]),
        step(3, &[3], &[], &[]),
    ];
    holds_only_if_it_waits(Changes { bounds: bounds(false, &[]), steps, learner: None }, 2);
}

#[test]
fn an_adding_replica_learns_from_any_replica_and_takes_over() {
    let steps =
        vec![step(1, &[1, 2], &[], &[3]), step(3, &[3], &[1, 2], &[]), step(3, &[3], &[], &[])];
    let bounds = Bounds { decides: true, ..bounds(false, &[]) };
    holds_only_if_it_waits(Changes { bounds, steps, learner: Some(2) }, 2);
}

#[test]
fn alternating_the_sole_voter_of_two_replicas_is_safe() {
    for (one, other) in [(1, 2), (2, 1)] {
        let steps = vec![
            step(1, &[1, 2], &[], &[]),
            step(one, &[one], &[], &[other]),
            step(one, &[1, 2], &[one], &[]),
            step(other, &[other], &[], &[one]),
        ];
        let bounds = Bounds { proposal_count: 2, ..bounds(false, &[]) };
        holds_only_if_it_waits(Changes { bounds, steps, learner: None }, 3);
    }
}
