#!/usr/bin/env bash
# Builds the static program target/image/quorate, and from it the image. Needs Linux, and buildah, podman or docker.
#
#   deploy/build.sh [TAG]    the default is quorate:latest
set -euo pipefail
cd "$(dirname "$0")/.."

cargo rustc --profile production --locked -p quorate-server --bin quorate --features kerberos -- \
    -C target-feature=+crt-static -C strip=symbols
mkdir -p target/image/empty
cp "${CARGO_TARGET_DIR:-target}/production/quorate" deploy/Containerfile target/image/

for builder in buildah podman docker; do
    if command -v $builder >/dev/null; then
        exec $builder build --file target/image/Containerfile --tag "${1:-quorate:latest}" target/image
    fi
done
echo "the program is in target/image; install buildah, podman or docker to build the image" >&2
exit 1
