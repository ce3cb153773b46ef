# Stages for the image, the chart, the manifests and the alerts.

can_build_image() {
    [ "$(uname)" = Linux ] && [ "$(id -u)" = 0 ] && has_python || return 1
    need_debian_program buildah buildah
    need_debian_program openssl openssl
    need_debian_program ip iproute2
    has buildah openssl ip
}

# Builds the image quorate:ci, and installs what runs it.
need_image() {
    need_conda_program helm kubernetes-helm 4.2.0
    # This driver works inside a container too.
    export STORAGE_DRIVER=vfs
    # An optimised program takes much longer to build.
    step env CARGO_PROFILE_PRODUCTION_{OPT_LEVEL=0,LTO=off,CODEGEN_UNITS=16} deploy/build.sh quorate:ci
}

# the files in deploy/; the image runs with the settings of the chart
stage_deploy() {
    need_debian_program promtool prometheus
    need_debian_program systemd-analyze systemd
    can_build_image && has promtool systemd-analyze || { skip 'the image and the chart (need root, python3, buildah, promtool and systemd)'; return; }
    step promtool test rules tests/deployments/alerts_test.yaml
    need_image
    sed "s|/usr/local/bin|$PWD/target/image|" deploy/quorate.service >target/quorate.service
    step systemd-analyze verify target/quorate.service
    command -v helm >/dev/null || { skip 'the chart (needs helm)'; return; }
    step helm lint --strict deploy/chart
    deployment_tests chart --image quorate:ci
}

# Installs what tests/deployments/harness/deployments.py needs.
need_deployments() {
    need_programs
    need_debian_program ip iproute2
    need_conda_program helm kubernetes-helm 4.2.0
}

# each alert fires on the metrics of real servers, and none on healthy ones; the dashboard's queries have results
stage_alerts() {
    need_deployments
    need_tool tls_service
    need_tool work_service
    need_debian_program promtool prometheus
    need_debian_program openssl openssl
    deployment_tests alerts
}

# the admin pages of the binary and of a service, in a browser
stage_admin_page() {
    need_deployments
    need_tool work_service
    need_debian_program chromium chromium
    deployment_tests admin_page
    deployment_tests work_page
}

# a restore from volume snapshots, a rescue from a read-only volume, and IPv4 with bindv6only
stage_volumes() {
    need_deployments
    deployment_tests volumes
}

# the chart on Kubernetes' API server and controllers, with Prometheus: scaling, a restore, an import, alerts; the manifest of an embedded service
stage_kubernetes() {
    can_build_image && command -v micromamba >/dev/null || { skip 'Kubernetes (needs root, python3, buildah and micromamba)'; return; }
    need_image
    need_conda_program etcd etcd 3.4.16
    need_conda_program kube-apiserver kubernetes-server 1.34.3
    # Debian's build cannot discover pods.
    need_conda_program prometheus prometheus 2.34.0
    deployment_tests kubernetes_chart --image quorate:ci
    need_programs
    deployment_tests kubernetes_service
}
