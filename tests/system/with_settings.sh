#!/usr/bin/env bash
# Stands in for `quorate server CONFIG` in tests that write their own configuration, and first adds the lines in the variable SETTINGS.
#
#   SETTINGS='snapCount=100 syncLimit=10' QUORATE=$PWD/tests/system/with_settings.sh tests/system/kazoo_suite.sh
#
# The variable PROGRAM can name a different binary than target/debug/quorate, by its absolute path.
set -euo pipefail

for setting in $SETTINGS; do
    # A server that restarts already has the line.
    grep --quiet --line-regexp --fixed-strings "$setting" "$2" || echo "$setting" >>"$2"
done
exec "${PROGRAM:-$(dirname "$0")/../../target/debug/quorate}" "$@"
