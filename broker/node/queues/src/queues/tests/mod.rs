mod dead_letters;
mod delivery;
mod durability;
mod model;
mod ordering;
mod service;
mod world;
