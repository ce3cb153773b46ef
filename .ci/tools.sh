# Installs the programs that `.ci/run` needs. They stay outside the checkout, so that a machine installs each version once.

tools=${QUORATE_TOOLS:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate-ci}

# Installs rustfmt and clippy if the toolchain lacks them.
need_rust_components() {
    cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
}

# Optimising a tool would take longer than it ever runs. Some tools ask for optimised dependencies even in a debug build.
cargo_install=(cargo install --debug --locked --config profile.dev.debug=false
    --config 'profile.dev.package."*".opt-level=0' --config 'profile.dev.package."*".debug-assertions=false')

# need_cargo_program NAME VERSION: builds a program, and puts it on the PATH.
need_cargo_program() {
    local root=$tools/$1-$2
    [ -x "$root/bin/$1" ] || step "${cargo_install[@]}" --root "$root" "$1@$2"
    PATH=$root/bin:$PATH
}

# need_conda_program PROGRAM PACKAGE VERSION: puts a program from conda-forge on the PATH, where micromamba is installed.
need_conda_program() {
    local root=$tools/$1-$3
    if [ ! -x "$root/bin/$1" ] && command -v micromamba >/dev/null; then
        step micromamba create --yes --quiet --prefix "$root" --channel conda-forge "$2=$3" || rm -rf "$root"
    fi
    PATH=$root/bin:$PATH
}

# Like `need_cargo_program`, but prefers the build of conda-forge.
need_prebuilt_cargo_program() {
    need_conda_program "$1" "$1" "$2"
    need_cargo_program "$@"
}

# need_debian_program PROGRAM PACKAGE: installs a missing program or file, if root runs this on Debian with the variable CI set. The
# caller skips what it cannot run.
need_debian_program() {
    [[ $1 == /* && -e $1 ]] && return
    PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null && return
    [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return 0
    [ -n "${CI:-}" ] || { echo "$1 is missing: install the package $2, or set CI=true to let this script do that"; return 0; }
    step apt-get update --quiet
    step env DEBIAN_FRONTEND=noninteractive apt-get install --quiet --yes --no-install-recommends "$2"
}

has_python() { command -v python3 >/dev/null && python3 -c 'import ensurepip' 2>/dev/null; }

# Sets `python` to an interpreter that has kazoo, Playwright, pytest, PyYAML, ruff and mypy.
need_python() {
    python=$tools/python/bin/python
    "$python" -m pip --version >/dev/null 2>&1 || step python3 -m venv --clear "$tools/python"
    step "$python" -m pip install --quiet --disable-pip-version-check grpcio==1.86.1 kazoo==2.11.0 mypy==2.5.0 playwright==1.66.1 pytest==9.2.0 pyyaml==6.0.3 ruff==0.17.8
}

# Sets `kazoo_python` to an interpreter for kazoo's own tests. They create certificates with functions that pyOpenSSL removed in version 24.
need_kazoo_python() {
    kazoo_python=$tools/kazoo-suite/bin/python
    "$kazoo_python" -m pip --version >/dev/null 2>&1 || step python3 -m venv --clear "$tools/kazoo-suite"
    step "$kazoo_python" -m pip install --quiet --disable-pip-version-check kazoo==2.11.0 objgraph pyjks 'pyopenssl<24' pytest
}

# Installs what tests/deployments/harness/java.py needs.
need_java() {
    need_debian_program javac default-jdk-headless
    need_debian_program /usr/share/zookeeper/bin/zkCli.sh zookeeper
    need_debian_program /usr/share/java/curator-recipes.jar libcurator-recipes-java
}
