# Machines a to e at 10.0.0.1 to 10.0.0.5, each with a directory of its name. To be run in new
# network, mount and PID namespaces: nothing outside them can be reached, so ports may be fixed.
set -eo pipefail
PATH=$PATH:/usr/sbin:/sbin
trap '[ $? = 0 ] || tail -n 30 */log >&2' EXIT
declare -A pid

# names IP=NAME...: replaces all host names. One write, so that no lookup sees half of them.
names() {
    printf '%-500s\n' "$(printf '%s\n' 127.0.0.1=localhost "$@" | tr = ' ')" |
        dd of=hosts bs=501 iflag=fullblock conv=notrunc status=none
}

# Every lookup waits two seconds for a name server before it reads the hosts file.
silence_dns() {
    for machine in a b c d e; do
        ip -n $machine neighbor add 10.0.0.53 lladdr 02:00:00:00:00:53 dev eth0
    done
    printf 'nameserver 10.0.0.53\noptions timeout:2 attempts:1\n' >resolv.conf
    echo 'hosts: dns files' >nsswitch.conf
}

on() { env -C "$1" nsenter --net="/run/netns/$1" "${@:2}"; }

# serve MACHINE COMMAND...: starts the machine's broker.
serve() {
    : >"$1/log"
    env -C "$1" nsenter --net="/run/netns/$1" "${@:2}" >>"$1/log" 2>&1 &
    pid[$1]=$!
}

stop() { kill "${pid[$1]}" && wait "${pid[$1]}"; }

# says MACHINE PATTERN: waits for a line in the broker's log. Fails if the broker ends.
says() {
    local deadline=$((SECONDS + 60))
    until grep -q "$2" "$1/log"; do
        kill -0 "${pid[$1]}" && ((SECONDS < deadline)) || { echo "$1 never said: $2"; exit 1; }
        sleep 0.05
    done
}

ready() { for machine; do says "$machine" '^synod ready'; done; }

names 10.0.0.1=a 10.0.0.2=b 10.0.0.3=c 10.0.0.4=d 10.0.0.5=e
echo 'hosts: files' >nsswitch.conf
touch resolv.conf
for file in hosts nsswitch.conf resolv.conf; do mount --bind $file /etc/$file; done
mount -t tmpfs none /run
ip link add name switch up type bridge
number=0
for machine in a b c d e; do
    mkdir $machine
    ip netns add $machine
    ip link add name port-$machine up master switch type veth peer name eth0 netns $machine
    ip -n $machine address add 10.0.0.$((++number))/24 dev eth0
    ip -n $machine link set dev eth0 up
    ip -n $machine link set dev lo up
done
