#!/usr/bin/env bash
# Rolls running ensembles from the last release to the programs in target/debug/, and back, while clients write. `.ci/run upgrade`
# builds those programs, and then runs this. It fails if this machine lacks something that a test needs.
set -euo pipefail
cd "$(dirname "$0")/.."

old=$(scripts/build-release.sh)
.ci/pytest tests/deployments/test_{upgrade_binary,shared_paths,shared_rations,upgrade_embedded,upgrade_replicas}.py --old-programs "$old" --no-skips
