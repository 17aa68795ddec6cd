//! Model checks fencing over every interleaving of lock grants, leader changes, lock reads and
//! appends. A producer may stall between any two steps.

use stateright::{Checker, Model, Property};
use synod_cluster::planted::{PlantedBug, plant};

use super::{Claim, Fence, token_of};

const TOKENS: usize = 3;
const ROUNDS: u32 = 4;
const BROKERS: usize = 2;

const ORDERED: &str = "no smaller token follows a greater one";

struct Fencing(Option<PlantedBug>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    /// The token that holds the lock. Greater ones wait, and may try to write, too.
    holder: i64,
    round: u32,
    leader: usize,
    fences: [Option<Fence>; BROKERS],
    /// The batch of each token that is in flight: its broker, and whether the lock is to be read.
    batches: [Option<(usize, Claim, bool)>; TOKENS],
    last_token: i64,
    is_disordered: bool,
    is_holder_refused: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Action {
    Grant,
    AssignLeader(usize),
    Advance(usize),
}

impl State {
    fn advance(&mut self, index: usize) {
        let (token, fence) = (index as i64 + 1, &mut self.fences[self.leader]);
        self.batches[index] = match self.batches[index].take() {
            None => {
                let own = Fence { lock: "l".into(), round: self.round, token };
                let claim = Claim { fence: own, holds: false };
                let reads = claim.is_above(fence.as_ref());
                Some((self.leader, claim, reads))
            }
            Some((broker, claim, true)) => {
                Some((broker, Claim { holds: self.holder == token, ..claim }, false))
            }
            // What a superseded leader appends is never decided.
            Some((broker, ..)) if broker != self.leader => None,
            Some((_, claim, false)) => {
                match claim.judge(fence.as_ref(), self.round) {
                    Ok(raises) => {
                        *fence = raises.then_some(claim.fence).or(fence.take());
                        self.is_disordered |= token < self.last_token;
                        self.last_token = token;
                    }
                    Err(_) => {
                        let is_right = claim.holds && claim.fence.round == self.round;
                        self.is_holder_refused |= is_right && self.holder == token;
                    }
                }
                None
            }
        };
    }
}

impl Model for Fencing {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State { round: 1, ..State::default() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend((state.holder <= TOKENS as i64).then_some(Action::Grant));
        actions.extend((0..BROKERS).filter(|_| state.round < ROUNDS).map(Action::AssignLeader));
        actions.extend((0..TOKENS).map(Action::Advance));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        // Plant the bug here, because the checker runs this on its own threads.
        plant(self.0);
        let mut state = state.clone();
        match action {
            Action::Grant => state.holder += 1,
            Action::AssignLeader(leader) => (state.round, state.leader) = (state.round + 1, leader),
            Action::Advance(index) => state.advance(index),
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = vec![
            Property::<Self>::always(ORDERED, |_, it| !it.is_disordered),
            Property::<Self>::always("lock waiters cannot write", |_, it| {
                it.last_token <= it.holder
            }),
            Property::<Self>::always("the holder is not rejected", |_, it| !it.is_holder_refused),
            Property::<Self>::sometimes("the last writes", |_, it| it.last_token == TOKENS as i64),
        ];
        all.truncate(if self.0.is_some() { 1 } else { all.len() });
        all
    }
}

#[test]
fn no_smaller_token_follows_a_greater_one() {
    let checker = Fencing(None).checker().spawn_bfs().join();
    checker.assert_properties();
    println!("{} states", checker.unique_state_count());
}

#[test]
fn each_planted_fencing_bug_breaks_the_token_order() {
    use PlantedBug::{FenceLowered, FenceOfOldRound, LockReadInOldRound};
    for bug in [FenceLowered, FenceOfOldRound, LockReadInOldRound] {
        let checker = Fencing(Some(bug)).checker().spawn_bfs().join();
        assert!(checker.discovery(ORDERED).is_some(), "{bug:?}");
    }
}

#[test]
fn token_is_parsed_anywhere_in_a_client_id() {
    for id in ["fence-17", "billing-fence-17-producer-1", "fence-painter.fence-17"] {
        assert_eq!(token_of(id), Some(17), "{id}");
    }
    for id in ["", "17", "fence-", "fence--17", "fence-99999999999999999999"] {
        assert_eq!(token_of(id), None, "{id}");
    }
}
