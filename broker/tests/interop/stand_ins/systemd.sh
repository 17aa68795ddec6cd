# A machine without Synod, and stand-ins for the commands of systemd. The unit's ExecStart line runs
# without its sandbox; process/unit.rs tests the system call filter.

mkdir -p target/release
cp ~/build/synod target/release/
PATH=/usr/local/bin:/usr/bin:/bin
for directory in /etc /usr/local/bin /var/lib; do
    mount -t tmpfs none $directory
done
mkdir -p /etc/systemd/system

systemctl() {
    [[ $* == daemon-reload ]] && return
    [[ $1 == enable && $2 == --now ]]
    local unit=/etc/systemd/system/$3.service
    mkdir "/var/lib/$(sed -n 's/^StateDirectory=//p' "$unit")"
    env --ignore-environment --chdir=/ $(sed -n 's/^ExecStart=//p' "$unit") &>"$3.log" &
}

journalctl() {
    [[ $1 == -u ]]
    cat "$2.log"
}
