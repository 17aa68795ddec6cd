# Tries every listening port of a broker without credentials. Needs operations/machines.sh.
set -E
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR

# The ports that are off by default. A new one fails here until it has a request below.
export SYNOD_KV_LISTEN=0.0.0.0:2379 SYNOD_SQS_LISTEN=0.0.0.0:9324 SYNOD_REGISTRY_LISTEN=0.0.0.0:8081
[[ $(synod config show-default | grep -o 'SYNOD_[A-Z_]*_LISTEN$' | sort | xargs) == \
    "$(printf 'SYNOD_%s_LISTEN\n' HTTP KV PEER REGISTRY SQS | xargs)" ]]

# A client on machine e, which trusts the brokers' CA but has no credentials.
anonymous() { on e env HOME=/nowhere "$@"; }

# serves ADDRESS PATH [OPTION...]: an HTTP request succeeds, with or without TLS.
serves() {
    for scheme in http https; do
        anonymous curl -sfk -m 20 -o /dev/null "${@:3}" "$scheme://$1$2" && return
    done
    return 1
}

lists_topics() {
    anonymous synod topic list -b "$1" --timeout 2 &>/dev/null ||
        anonymous synod topic list -b "$1" --timeout 2 --tls-ca ../tls/ca.pem &>/dev/null
}

admits_broker() {
    rm -rf e/synod-data
    serve e synod serve --join "$1" --listen 0.0.0.0:9092
    says e '^synod ready\|peers.tls'
    kill -9 "${pid[e]}"
    wait "${pid[e]}" 2>/dev/null || true
    grep -q '^synod ready' e/log
}

# find_open MACHINE: sets `open` to the ports that gave anything, and `tried` to all of them.
find_open() {
    local host port address
    host=$(ip -n "$1" -4 -br address show eth0 | grep -o '10[.0-9]*')
    [[ -z $(on "$1" ss -Hlun) ]]
    tried=$(on "$1" ss -Hltn | awk '{ sub(".*:", "", $4); print $4 }' | sort -n | xargs)
    open=
    for port in $tried; do
        address=$host:$port
        case $port in
        2379) serves "$address" /v3/kv/range -d '{"key": "YQ=="}' ;;
        8081) serves "$address" /subjects ;;
        909[234]) lists_topics "$address" ;;
        9192) admits_broker "$address" ;;
        9324)
            serves "$address" / -d '{}' -H 'X-Amz-Target: AmazonSQS.ListQueues' \
                -H 'Content-Type: application/x-amz-json-1.0'
            ;;
        9644) serves "$address" /metrics || serves "$address" / || serves "$address" /api/v1/topics ;;
        *) echo "port $port has no request in this test" >&2; exit 1 ;;
        esac && open+=" $port"
        # Nor may a client be able to send a password in the clear.
        case $port in
        2379 | 8081 | 9324 | 9644)
            [[ $(anonymous curl -s -m 20 -o /dev/null -w '%{http_code}' -u a:b \
                "http://$address/api/v1/topics") =~ 000|400 ]] || open+=" $port"
            ;;
        esac
    done
    open=$(printf '%s\n' $open | uniq | xargs)
    for probe in healthz readyz; do
        anonymous curl -sf --retry 60 --retry-delay 1 -o /dev/null "http://$host:9644/$probe"
    done
}

# closed MACHINE...
closed() {
    for machine; do
        find_open "$machine"
        [[ $tried == '2379 8081 909'*' 9192 9324 9644' && -z $open ]] ||
            { echo "$machine: of $tried, these are open: $open"; exit 1; }
    done
}

# prints PATTERN COMMAND...: the command prints a matching line, whatever its exit code.
prints() {
    local output
    output=$("${@:2}" 2>&1 | tr -d '\0') || true
    grep -Eq -- "$1" <<<"$output" || { echo "$output"; return 1; }
}

# The shell itself is the operator's machine.
ip link set lo up
ip address add 10.0.0.9/24 dev switch
names 10.0.0.1=mq1 10.0.0.2=mq2 10.0.0.3=mq3 10.0.0.4=mq4
