//! Replicas of the real core, driven message by message, by script, by random schedules and by a
//! model checker.

mod cluster;
mod divergence;
mod election;
mod follower;
mod hostile;
mod leader;
mod model;
mod planted;
mod schedules;
mod single_voter;
mod transcript_words;
mod transcripts;
