mod dead_letters;
mod delivery;
mod durability;
mod model;
mod ordering;
mod world;
