# Stages for what a release promises. Both need the git history, for the commit in scripts/last-release.commit.

# the examples, the manual's programs and the API's doc tests of the last release run on today's crates
stage_last_release() {
    need_programs
    step scripts/last-release.sh
}

# real processes roll from the last release and back, under load; fails if the machine cannot run a scenario
stage_upgrade() {
    need_programs
    need_tool probe
    need_tool writing_server
    need_tool contender
    need_java
    need_debian_program ip iproute2
    step scripts/upgrade.sh
}
