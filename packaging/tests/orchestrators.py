"""Creates containers from the output of `docker-compose config` and `helm template`."""

import base64
import json
import os
import re
import socket
import ssl
import urllib.error
import urllib.request

import yaml
from containers import PACKAGING, TIMEOUT_SECONDS, Container, execute

CHART = PACKAGING / "helm/ringlog"
NAMESPACE_LABEL = "kubernetes.io/metadata.name"


def http_get(host, port, path, scheme="http"):
    """The status and body of the response. The status is None if the server is unreachable."""
    # The kubelet does not verify certificates either.
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with opener.open(f"{scheme}://{host}:{port}{path}", timeout=TIMEOUT_SECONDS) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return None, str(error)


class ComposeProject:
    def __init__(self, engine, file):
        self.engine, self.directory = engine, file.parent
        self.services = json.loads(execute("docker-compose", "-f", file, "config", "--format", "json").stdout)["services"]

    def create(self, name):
        service = self.services[name]
        mounts = {
            volume["target"]: volume["source"] if volume["type"] == "bind" else self.engine.volume(volume.get("source"))
            for volume in service.get("volumes", [])
        }
        profiles = [o.removeprefix("seccomp=") for o in service.get("security_opt", []) if o.startswith("seccomp=")]
        profile = self.directory / profiles[0] if profiles else None
        # As in Docker, the default host name is an ID and not the service's name.
        names = [service.get("hostname", f"c0ffee{len(self.engine.containers)}"), name, service.get("container_name", name)]
        container = Container(self.engine, names, service.get("environment"), mounts, profile)
        for port in service.get("ports", []):
            if "published" in port:
                container.publish(port["published"], port["target"])
        return container


def helm_template(values, **options):
    return execute("helm", "template", "test", CHART, "-n", "streams", "-f", "-", stdin=json.dumps(values), **options)


def expand(text, env):
    """Expands $(NAME) and $$ as the kubelet does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: env.get(match[1], match[0]) if match[1] else "$", text)


class HelmRelease:
    """`secrets` maps the names of existing Secrets to their contents."""

    def __init__(self, engine, values, secrets=None):
        self.engine, self.secrets = engine, dict(secrets or {})
        self.objects = [item for item in yaml.safe_load_all(helm_template(values).stdout) if item]
        for secret in self.of_kind("Secret"):
            self.secrets[secret["metadata"]["name"]] = {k: base64.b64decode(v).decode() for k, v in secret["data"].items()}
        (self.stateful_set,) = self.of_kind("StatefulSet")
        self.pod = self.stateful_set["spec"]["template"]["spec"]
        (self.broker,) = self.pod["containers"]

    def of_kind(self, kind):
        return [item for item in self.objects if item["kind"] == kind]

    def start_pod(self, index):
        metadata, spec = self.stateful_set["metadata"], self.stateful_set["spec"]
        name = f"{metadata['name']}-{index}"
        fields = {"metadata.name": name, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
        claims = [claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"]]
        volumes = {claim: self.engine.volume(f"{claim}-{name}") for claim in claims}
        for volume in self.pod["volumes"]:
            files = self.secrets[volume["secret"]["secretName"]] if "secret" in volume else None
            volumes[volume["name"]] = self.engine.volume(files=files)

        # As the kubelet does, leave the volumes to root and give the pod access through fsGroup.
        context = self.pod["securityContext"]
        for volume in volumes.values():
            os.chown(volume, 0, context["fsGroup"])
            volume.chmod(0o2775)

        pod = Container(self.engine, [f"{name}.{spec['serviceName']}.{metadata['namespace']}.svc.cluster.local"])
        # Other pods cannot resolve the short host name.
        pod.name = name
        pod.identity = [f"--reuid={context['runAsUser']}", f"--regid={context['runAsGroup']}", f"--groups={context['fsGroup']}"]
        for container in [*self.pod.get("initContainers", []), self.broker]:
            pod.env = self._environment(container, fields)
            pod.mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"]}
            command = [expand(word, pod.env) for word in container["command"] + container.get("args", [])]
            (pod.start if container is self.broker else pod.run)(*command)
        return pod

    def _environment(self, container, fields):
        env = {}
        for variable in container["env"]:
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    env[variable["name"]] = fields[path]
                case {"secretKeyRef": {"name": secret, "key": key}}:
                    env[variable["name"]] = self.secrets[secret][key]
                case _:
                    env[variable["name"]] = expand(variable["value"], env)
        return env

    def admits(self, port, labels, namespace="other"):
        """Whether the release's NetworkPolicy lets a pod connect. Supports only the selectors that the tests need."""

        def selects(selector, labels):
            expressions = selector.get("matchExpressions", [])
            assert all(expression["operator"] == "In" for expression in expressions)
            has_labels = selector.get("matchLabels", {}).items() <= labels.items()
            return has_labels and all(labels.get(expression["key"]) in expression["values"] for expression in expressions)

        def is_peer(peer):
            own_namespace = {"matchLabels": {NAMESPACE_LABEL: self.stateful_set["metadata"]["namespace"]}}
            namespaces = peer.get("namespaceSelector", own_namespace)
            return selects(namespaces, {NAMESPACE_LABEL: namespace}) and selects(peer.get("podSelector", {}), labels)

        def allows(rule):
            has_port = not rule.get("ports") or {"port": port} in rule["ports"]
            return has_port and (not rule.get("from") or any(map(is_peer, rule["from"])))

        brokers = self.stateful_set["spec"]["template"]["metadata"]["labels"]
        policies = [policy["spec"] for policy in self.of_kind("NetworkPolicy") if selects(policy["spec"]["podSelector"], brokers)]
        return not policies or any(allows(rule) for policy in policies for rule in policy["ingress"])

    def passes(self, pod, probe):
        ports = {port["name"]: port["containerPort"] for port in self.broker["ports"]}
        if request := self.broker[probe].get("httpGet"):
            return http_get(pod.address, ports[request["port"]], request["path"], request.get("scheme", "http"))[0] == 200
        with socket.socket() as connection:
            return connection.connect_ex((pod.address, ports[self.broker[probe]["tcpSocket"]["port"]])) == 0

    def wait_until_ready(self, *pods):
        probes = ("startupProbe", "readinessProbe", "livenessProbe")
        self.engine.wait_for(lambda: all(self.passes(pod, probe) for pod in pods for probe in probes), "the probes")
