# The vocabulary of daily work. Continuous integration runs the same commands through scripts/test.

# List the recipes
default:
    @just --list --unsorted

# Everything that only reads: format, lints, layers and names, conformance, documentation
check:
    scripts/test format scripts tidy generated dashboard_lint lint docs

# Write what can be written: format, suggestions of clippy, generated files
fix:
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all
    scripts/generate

# Unit, property and replay tests
test:
    scripts/test unit examples

# Format, lint and test what the working tree has changed
quick *crates:
    scripts/test quick {{ crates }}

# The simulator: many seeds, or the one given
sim seed="":
    {{ if seed == "" { "" } else { "SIM_SEED=" + seed } }} scripts/test simulation

# Fuzz a target of a crate; `scripts/fuzz --help` lists them
fuzz crate target seconds="60":
    scripts/fuzz run {{ crate }} {{ target }} -max_total_time={{ seconds }}

# Instructions, allocations, system calls and memory against their baseline; or some: `just bench --only bytes`
bench *arguments:
    cargo run --package perf -- gate {{ arguments }}

# The conformance tables
spec:
    cargo xtask spec

# The real binary with other people's clients
e2e:
    scripts/test end_to_end
    scripts/test --ci end_to_end

# The variants of an area's tests that continuous integration leaves out
area name:
    scripts/test area {{ name }}

# The broker with its defaults
run *arguments:
    scripts/run {{ arguments }}

# What continuous integration runs
ci:
    scripts/test --ci

# Everything
all:
    scripts/test --all
