#!/usr/bin/env bash
# Stands in for `quorate server CONFIG`, and first adds the lines in the variable SETTINGS. The stage `clients` uses it for the
# clients in Rust, which write their own configuration.
#
# The variable PROGRAM can name a different binary than target/debug/quorate, by its absolute path.
set -euo pipefail

for setting in $SETTINGS; do
    # A server that restarts already has the line.
    grep --quiet --line-regexp --fixed-strings "$setting" "$2" || echo "$setting" >>"$2"
done
exec "${PROGRAM:-$(dirname "$0")/../../target/debug/quorate}" "$@"
