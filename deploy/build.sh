#!/usr/bin/env bash
# Builds the static program target/image/quorate, and from it the image. Needs Linux, and buildah, podman or docker.
#
#   deploy/build.sh [TAG]             the default is quorate:latest
#   deploy/build.sh --program-only    builds no image
set -euo pipefail
cd "$(dirname "$0")/.."

# Before 2.34, glibc resolves names with libraries that it loads at run time, and the image has none.
if glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) && ! printf 'glibc 2.34\n%s\n' "$glibc" | sort --check=quiet --version-sort; then
    echo "a static program with $glibc resolves no names; run \`docker build .\`, which brings its own compiler" >&2
    exit 1
fi
cargo rustc --profile production --locked -p quorate-server --bin quorate --features kerberos -- \
    -C target-feature=+crt-static -C strip=symbols
mkdir -p target/image/empty
cp "${CARGO_TARGET_DIR:-target}/production/quorate" deploy/Containerfile target/image/
[ "${1:-}" != --program-only ] || exit 0

for builder in buildah podman docker; do
    if command -v $builder >/dev/null; then
        exec $builder build --file target/image/Containerfile --tag "${1:-quorate:latest}" target/image
    fi
done
echo "the program is in target/image; install buildah, podman or docker to build the image" >&2
exit 1
