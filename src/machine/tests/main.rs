//! Tests of state machines through the public interface of this crate.

#![cfg(test)]

mod encoders;
mod exactly_once;
mod examples;
mod finding;
mod keeping;
mod lending;
mod looking_ahead;
mod mistakes;
mod speaking;
mod types;
mod versions;
