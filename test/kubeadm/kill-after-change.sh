# shellcheck shell=bash
# Bash reads this file before migrate.sh if BASH_ENV names it. It kills the script after the first command that changes the
# node, and at which no earlier run was killed. Repeated runs are therefore killed after each change in turn.
unset BASH_ENV

kill_unless_seen() {
  # The lines of the call stack identify a change, also if its arguments differ in each run.
  local change="${BASH_LINENO[*]} $1" seen=/run/killed-after
  if grep --quiet --no-messages --line-regexp --fixed-strings "$change" $seen; then return; fi
  echo "$change" >> $seen
  echo "$*" > /run/last-change
  kill -KILL $$
}

run_and_kill() {
  command "$@" || return
  case $* in
    iptables*" -C "* | "systemctl is-active"* | "crictl ps"* | "crictl inspecti"*) ;;
    "keelson ctl alarm"* | "keelson migrate"* | "keelson snapshot save"* | "keelson snapshot restore"*) kill_unless_seen "$@" ;;
    keelson*) ;;
    *) kill_unless_seen "$@" ;;
  esac
}

for program in crictl find install iptables keelson mkdir mv rm systemctl; do
  eval "$program() { run_and_kill $program \"\$@\"; }"
done
