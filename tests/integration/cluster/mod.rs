//! Clusters of processes, as an operator changes them.

mod advice;
mod audit;
mod comparing;
mod forming;
mod health;
mod held;
mod members;
mod operating;
mod placed;
mod rotation;
mod settings;
mod tokens;
mod verdict;
