kubernetes --feature-gates=PodTopologyLabelsAdmission=true
manual TLS
manual Users
# Kubernetes 1.35 has that feature by default, and the chart then uses it.
echo 'rack: {source: pod}' >>tls.yaml
manual 'External clients'
healthy synod-0 5
racks_are_zones
kubectl exec synod-0 -- synod topic create orders --partitions 6
prints 'SASL|authenticat' on e synod topic list -b b0.mq.example.com:9093 --tls-ca ../tls/ca.pem
load hosts bootstrap.servers=b4.mq.example.com:9093 security.protocol=SASL_SSL \
    ssl.ca.location=../tls/ca.pem sasl.mechanism=SCRAM-SHA-512 sasl.username=shop \
    "sasl.password=$(<password)"

helm upgrade synod deploy/helm/synod --reuse-values --set config.num_partitions=2 >/dev/null
kubectl rollout status statefulset/synod
[[ $(cat synod-?/log | grep -c '^synod ready') == 10 ]]
verify

helm template other deploy/helm/synod --set 'external.addresses={a:31000,a:31001,a:31002}' \
    --set external.type=NodePort,config.open_ports=external | kubectl create --dry-run=server -f - >/dev/null

manual 'Run a single broker' 1
echo kept | kubectl exec -i small-synod-0 -- synod produce before
prints 'raise replicas first' helm upgrade small deploy/helm/synod --set replicas=3,initialBrokers=3
manual 'Run a single broker' 2
healthy small-synod-2 3
prints '^kept$' kubectl exec small-synod-2 -- synod consume before -o beginning -e
diff /dev/null exits

# A pod without an external address does not join.
kubectl scale statefulset/synod --replicas=6
eventually grep 'synod-5 2' exits
grep address-of-broker-5 synod-5/log
healthy synod-0 5
