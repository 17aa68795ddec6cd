"""Stands in for the parts of Kubernetes that need a container runtime or a cloud: the kubelet, the
volume provisioner, DNS, kube-proxy and load balancers. It runs what the API server's objects say.

Each pod has a directory with its `log` and `run`, which runs a command in its container. A
container that exits before its pod is deleted is noted in `exits`, and is not restarted.
"""

import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

API_HOST, API_PORT = "10.0.0.254", 6443
CORE = "/api/v1/namespaces/default"
IMAGE_ENV = {"PATH": "/image:/usr/bin:/bin"}
# A user namespace has no other user than root.
HAS_USERS = Path("/proc/self/uid_map").read_text().split()[2] != "1"

connection = http.client.HTTPSConnection(
    API_HOST, API_PORT, context=ssl.create_default_context(cafile="pki/ca.pem")
)
pod_addresses = (f"10.0.0.{number}" for number in itertools.count(10))
balancer_addresses = (f"10.0.0.{number}" for number in itertools.count(200))


def api(method, path, body=None):
    kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": "Bearer admin", "Content-Type": f"application/{kind}"}
    connection.request(method, path, body and json.dumps(body), headers)
    response = connection.getresponse()
    result = json.load(response)
    # Lists come from a cache, so an object may have been created or deleted meanwhile.
    assert response.status < 300 or (method != "GET" and response.status in (404, 409)), result
    return result


def listed(path):
    return api("GET", f"{path}?resourceVersion=0")["items"]


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def provision(claim):
    uid = claim["metadata"]["uid"]
    if not Path("volumes", uid).exists():
        Path("volumes", uid, "lost+found").mkdir(parents=True)
        spec = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "claimRef": {"namespace": "default", "name": claim["metadata"]["name"], "uid": uid},
            "hostPath": {"path": str(Path("volumes", uid).resolve())},
        }
        api("POST", "/api/v1/persistentvolumes", {"metadata": {"name": uid}, "spec": spec})


class Pod:
    def __init__(self, pod):
        self.pod, self.spec, self.name = pod, pod["spec"], pod["metadata"]["name"]
        self.address, self.is_ready, self.has_exited = next(pod_addresses), None, False
        self.directory = Path(self.name).resolve()
        for name in ("root", "volumes"):
            shutil.rmtree(self.directory / name, ignore_errors=True)
            (self.directory / name).mkdir(parents=True)
        self.volumes = {it["name"]: self.volume(it) for it in self.spec["volumes"]}
        shell(f"""
            ip netns add {self.name}
            ip link add name {self.address} up master switch type veth \\
                peer name eth0 netns {self.name}
            ip -n {self.name} address add {self.address}/24 dev eth0
            ip -n {self.name} link set dev eth0 up
            ip -n {self.name} link set dev lo up""")
        [self.container] = self.spec["containers"]
        for container in self.spec.get("initContainers", []):
            assert self.start(container).wait() == 0, f"{self.name}: an init container failed"
        self.process = self.start(self.container)

    def volume(self, volume):
        if "persistentVolumeClaim" in volume:
            name = volume["persistentVolumeClaim"]["claimName"]
            claim = api("GET", f"{CORE}/persistentvolumeclaims/{name}")
            directory = Path("volumes", claim["spec"]["volumeName"]).resolve()
        else:
            directory = self.directory / "volumes" / volume["name"]
            directory.mkdir()
        mode = volume.get("secret", {}).get("defaultMode", 0o644)
        for source in volume.get("projected", {}).get("sources", [volume]):
            for name, content in self.files(source).items():
                (directory / name).write_bytes(content)
                self.share(directory / name, mode)
        self.share(directory, 0o2775)
        return directory

    def share(self, path, mode):
        if HAS_USERS:
            os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
        path.chmod(mode)

    def files(self, source):
        if "secret" in source:
            data = api("GET", f"{CORE}/secrets/{source['secret']['secretName']}")["data"]
            return {name: base64.b64decode(text) for name, text in data.items()}
        if "configMap" in source:
            data = api("GET", f"{CORE}/configmaps/{source['configMap']['name']}")["data"]
            return {name: text.encode() for name, text in data.items()}
        if "serviceAccountToken" in source:
            path = f"{CORE}/serviceaccounts/{self.spec['serviceAccountName']}/token"
            token = api("POST", path, {"spec": {}})["status"]["token"]
            return {source["serviceAccountToken"]["path"]: token.encode()}
        return {}

    def field(self, path):
        if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", path):
            return self.pod["metadata"]["labels"].get(label[1], "")
        section, name = path.split(".")
        return self.pod[section][name]

    def start(self, container):
        """Runs a container as process 1, with a read-only root that has only its volumes."""
        env = {"KUBERNETES_SERVICE_HOST": API_HOST, "KUBERNETES_SERVICE_PORT": str(API_PORT)}

        def expand(text):
            return re.sub(
                r"\$(\$|\((\w+)\))", lambda it: env.get(it[2], it[0]) if it[2] else "$", text
            )

        for variable in container.get("env", []):
            path = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            env[variable["name"]] = self.field(path) if path else expand(variable["value"])
        shared = ["/usr", "/bin", "/lib", "/lib64", "/dev", "/sys", "/etc/nsswitch.conf"]
        mounts = {path: Path(path) for path in shared if Path(path).exists()}
        mounts["/image/synod"] = Path(shutil.which("synod"))
        mounts["/etc/hosts"] = Path("cluster-hosts").resolve()
        mounts |= {it["mountPath"]: self.volumes[it["name"]] for it in container["volumeMounts"]}
        lines = [
            f"mount -t tmpfs -o mode=755 none {self.directory}/root",
            f"cd {self.directory}/root",
        ]
        for target, source in mounts.items():
            create = "mkdir -p" if source.is_dir() else "install -D /dev/null"
            lines += [f"{create} .{target}", f"mount --rbind {source} .{target}"]
        user = "--userspec={runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        variables = shlex.join(f"{name}={value}" for name, value in (IMAGE_ENV | env).items())
        lines += ["mkdir proc", "mount -t proc none proc", "mount -o remount,bind,ro ."]
        lines += [f'exec chroot {user if HAS_USERS else ""} . env -i {variables} "$@"']
        run = self.directory / "run"
        enter = f"nsenter --net=/run/netns/{self.name} unshare --mount --pid --fork"
        run.write_text(f'exec {enter} sh -ec {shlex.quote("; ".join(lines))} sh "$@"\n')
        command = [expand(it) for it in container["command"] + container["args"]]
        with (self.directory / "log").open("a") as log:
            return subprocess.Popen(
                ["sh", run, *command], stdout=log, stderr=log, start_new_session=True
            )

    def passes(self, probe):
        get = self.container[probe]["httpGet"]
        [port] = [
            it["containerPort"] for it in self.container["ports"] if it["name"] == get["port"]
        ]
        timeout = self.container[probe]["timeoutSeconds"]
        client = http.client.HTTPConnection(self.address, port, timeout=timeout)
        with contextlib.closing(client), contextlib.suppress(OSError):
            client.request("GET", get["path"])
            return client.getresponse().status == 200
        return False

    def report(self):
        if self.process.poll() is not None and not self.has_exited:
            self.has_exited = True
            with Path("exits").open("a") as exits:
                print(self.name, self.process.returncode, file=exits)
        is_ready = self.passes("readinessProbe") and (self.is_ready or self.passes("livenessProbe"))
        if is_ready != self.is_ready:
            self.is_ready = is_ready
            since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": since}
            status = {"phase": "Running", "podIP": self.address, "conditions": [ready]}
            api("PATCH", f"{CORE}/pods/{self.name}/status", {"status": status})

    def terminate(self):
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGTERM)
        elif self.address:
            assert self.has_exited or self.process.returncode == 0, f"{self.name}: unclean shutdown"
            shell(f"ip link delete {self.address}; ip netns delete {self.name}")
            self.address = None
            api("DELETE", f"{CORE}/pods/{self.name}", {"gracePeriodSeconds": 0})


class Proxy:
    """Forwards the connections to a Service's address to its endpoints, in turn."""

    def __init__(self, address, port):
        shell(f"ip address add {address}/24 dev switch")
        self.address, self.targets = address, []
        listener = socket.create_server((address, port))
        threading.Thread(target=self.accept, args=[listener], daemon=True).start()

    def accept(self, listener):
        for turn in itertools.count():
            client, targets = listener.accept()[0], self.targets
            try:
                server = socket.create_connection(targets[turn % len(targets)], timeout=1)
            except (OSError, ZeroDivisionError):
                client.close()
                continue
            server.settimeout(None)
            for ends in [(client, server), (server, client)]:
                threading.Thread(target=self.copy, args=ends, daemon=True).start()

    @staticmethod
    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def route(proxies):
    """Updates the proxies, the names inside the cluster, and those outside it."""
    inside, outside = [], []
    slices = listed("/apis/discovery.k8s.io/v1/endpointslices")
    for service in listed(f"{CORE}/services"):
        name, spec = service["metadata"]["name"], service["spec"]
        endpoints = [
            (endpoint["addresses"][0], it["ports"][0]["port"], endpoint.get("hostname"))
            for it in slices
            if it["metadata"]["labels"]["kubernetes.io/service-name"] == name
            for endpoint in it["endpoints"] or []
            if endpoint["conditions"]["ready"]
        ]
        if spec["clusterIP"] == "None":
            inside += [f"{ip} {host}.{name}.default.svc.cluster.local" for ip, _, host in endpoints]
            continue
        is_external = spec["type"] == "LoadBalancer"
        if name not in proxies:
            address = next(balancer_addresses) if is_external else spec["clusterIP"]
            proxies[name] = Proxy(address, spec["ports"][0]["port"])
        proxies[name].targets = [it[:2] for it in endpoints]
        if is_external:
            host = service["metadata"]["annotations"]["external-dns.alpha.kubernetes.io/hostname"]
            outside.append(f"{proxies[name].address} {host}")
        else:
            inside.append(f"{proxies[name].address} {name}")
    for path, lines in [("cluster-hosts", inside), ("hosts", outside)]:
        # One write, so that no lookup sees half of the names.
        with Path(path).open("r+b", buffering=0) as file:
            file.write("\n".join(["127.0.0.1 localhost", *lines, ""]).ljust(4000).encode())


def main():
    pods, proxies = {}, {}
    while True:
        for claim in listed(f"{CORE}/persistentvolumeclaims"):
            provision(claim)
        for pod in listed(f"{CORE}/pods"):
            uid = pod["metadata"]["uid"]
            if uid not in pods and "nodeName" in pod["spec"]:
                pods[uid] = Pod(pod)
            if uid in pods and "deletionTimestamp" in pod["metadata"]:
                pods[uid].terminate()
            elif uid in pods:
                pods[uid].report()
        route(proxies)
        time.sleep(0.2)


main()
