#!/usr/bin/env bash
# Rolls running ensembles from the last release to the programs in target/debug/, and back, while clients write. `.ci/run upgrade`
# builds those programs, and then runs this. The last scenario needs network namespaces and iproute2, and fails without them.
set -euo pipefail
cd "$(dirname "$0")/.."

old=$(scripts/build-release.sh)
new=target/debug

echo '== the binary, with a remote worker of each release =='
python3 tests/system/test_upgrade_binary.py --old "$old/quorate" --new $new/quorate --with-lock "$old/with_lock" $new/examples/with_lock

echo '== locks, elections and queues that are shared with the last release, Curator and kazoo =='
"${PYTHON:-python3}" tests/system/test_shared_paths.py $new/quorate --old "$old/contender" --new $new/contender

echo '== a semaphore, a counter and a bounded queue during a rollout =='
"${PYTHON:-python3}" tests/system/test_shared_rations.py --old "$old" --new $new

for kind in members custom seeds; do
    echo "== embedded servers with a machine: $kind =="
    python3 tests/system/test_upgrade_embedded.py --old "$old/writing_server" --new $new/writing_server --kind $kind
done

echo '== replicas of both releases that join, leave and change their addresses =='
.ci/pytest tests/system/test_upgrade_replicas.py --old-programs "$old"
