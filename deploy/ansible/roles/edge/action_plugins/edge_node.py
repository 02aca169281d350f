"""The control machine's side of the role: turns variables and files into calls of library/edge_node.py.

Files are read as bytes, so Jinja never sees edge's placeholders and task arguments hold no secrets.
"""

import base64
import codecs
import fnmatch
import hashlib
import io
import ipaddress
import json
import os
import re
import secrets
import tempfile
from urllib.parse import unquote

import yaml
from ansible.module_utils.common.json import AnsibleJSONEncoder
from ansible.plugins.action import ActionBase

SEEDS_MAX = 64
ADMIN_PORT = "8081"
OPERATOR_HASH = "<SHA-256 of this node's admin.token>"  # library/edge_node.py fills it in
ALL_SCOPES = ["purge", "purge:all", "read", "requests", "history", "config", "drain", "dns", "publish", "preload", "publish:previews", "measures"]
TARGETS = "targets-edge.yaml"  # Prometheus watches this file

# Settings that cannot put another response into the cache. Any key that is not listed is assumed to.
NEUTRAL_KEYS = {"respond", "redirects", "response", "hsts", "methods", "body_bytes", "purge", "purge_from"}
NEUTRAL_BLOCK_KEYS = {"access": {"allow", "deny", "rates"}, "cache": {"stale_if_error", "stale_while_revalidate", "status_key", "prefetch"}}
NEUTRAL_ORIGIN_KEYS = {"concurrency", "connections", "lasting", "queue", "queue_timeout", "tickets", "slow_start", "breaker", "retries", "hedging",
                       "timeout", "dial_timeout", "tls_timeout", "header_timeout", "events_header_timeout", "stall_timeout", "idle_timeout"}


class Failure(Exception):
    pass


def address(variables):
    return str(variables.get("edge_address") or variables.get("ansible_host") or variables["inventory_hostname"])


def as_list(value):
    return [value] if isinstance(value, str) else list(value)


def config_lines(shared, path):
    if shared.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        try:
            shared = shared.decode("utf-16").encode()
        except UnicodeError as error:
            raise Failure(f"{path}: {error}: save it as UTF-8") from error
    if shared.startswith(codecs.BOM_UTF8):
        shared = shared[len(codecs.BOM_UTF8):]
    return shared.splitlines()


def take_admin(lines, path):
    """Returns the admin section, with all values as strings, and turns its lines into comments."""
    start = next((i for i, line in enumerate(lines) if re.match(rb"admin\s*:", line)), None)
    if start is None:
        return {}
    end = next((i for i in range(start + 1, len(lines)) if re.match(rb"[^\s#}]", lines[i])), len(lines))
    try:
        admin = yaml.load(b"\n".join(lines[start:end]), Loader=yaml.BaseLoader)["admin"] or {}
    except yaml.YAMLError as error:
        raise Failure(f"{path}:{start + 1}: cannot read admin on its own, as edge_prometheus requires: {getattr(error, 'problem', error)}") from error
    if not isinstance(admin, dict) or not isinstance(admin.get("listen", ""), str) or not isinstance(admin.get("tokens") or [], list):
        raise Failure(f"{path}:{start + 1}: admin must be a block, with one address in listen and a list in tokens")
    lines[start:end] = [b"# " + line for line in lines[start:end]]
    return {key: value for key, value in admin.items() if value not in ("", "~", "null")}


def parse_ip(text):
    try:
        return ipaddress.ip_address(text.strip("[]"))
    except ValueError:
        return None


def scrape_address(admin, own):
    """Returns the admin listener's address, and the one at which Prometheus reaches it. own is the node's address."""
    listen = admin.get("listen", "off")
    host, _, port = ("localhost:" + ADMIN_PORT if listen == "off" else listen).rpartition(":")
    if not port.isdigit() or "$" in host:
        raise Failure(f"admin.listen is {listen}: edge_prometheus needs an address with a port number and without variables")
    ip = parse_ip(host)
    local = host.lower() == "localhost" or bool(ip and ip.is_loopback)
    if not local and str(admin.get("public")).lower() != "true":
        raise Failure(f"admin.listen is {listen}, which other machines can reach: remove it, or set admin.public: true")
    reached = str(ip) if ip and not local and not ip.is_unspecified else own
    if not admin.get("tls") and (not parse_ip(reached) or parse_ip(reached).is_global):
        raise Failure(f"edge_prometheus would send tokens over plain HTTP to {reached}, which is not a private IP address: "
                      "set edge_address to one, or set admin.tls")
    target = f"[{reached}]:{port}" if ":" in reached else f"{reached}:{port}"
    return target if local else listen, target


def lists_tokens(shared, path):
    try:
        return bool(take_admin(config_lines(shared, path), path).get("tokens"))
    except Failure:  # the node validates the file, and checks that the role has a token
        return False


def mentions_tokens(site, path):
    """A site's file may use the anchors of edge.yaml, so it is not parsed. A wrong yes only lists the node's own token."""
    return any(re.search(rb"^[^#]*\btokens\b", line) for line in config_lines(site, path))


def with_operator(admin):
    """Returns an admin section that also lists the node's own token."""
    tokens = admin.get("tokens") or []
    name = "ansible-operator" if "operator" in strings(tokens) else "operator"
    return {**admin, "tokens": tokens + [{"name": name, "sha256": OPERATOR_HASH, "scopes": ALL_SCOPES}]}


def open_admin(admin, own, token):
    """Returns an admin section that Prometheus can use with a token."""
    tokens = admin.get("tokens") or with_operator(admin)["tokens"]
    prometheus = {"name": "ansible-prometheus", "sha256": hashlib.sha256(token.encode()).hexdigest(), "scopes": ["read"]}
    return {**admin, "listen": scrape_address(admin, own)[0], "public": True, "tokens": tokens + [prometheus]}


def scrape_config(example, admin, addresses):
    """Adapts deploy/prometheus/prometheus.yaml to the nodes, and returns it and its targets. Its paths are relative to the file."""
    config = yaml.safe_load(example)
    del config["scrape_configs"][0]["static_configs"]
    config["scrape_configs"][0].update(
        scheme="https" if admin.get("tls") else "http", authorization={"credentials_file": "edge.token"}, file_sd_configs=[{"files": [TARGETS]}])
    return config, [{"targets": [scrape_address(admin, own)[1]], "labels": {"instance": str(node)}} for node, own in addresses.items()]


def node_config(shared, path, node, cluster, change_admin=None):
    """Appends the node's own keys, so that errors have the line numbers of the shared file."""
    lines = config_lines(shared, path)
    own = {"node": node, "cluster": cluster}
    if change_admin:
        own["admin"] = change_admin(take_admin(lines, path))
    for i, line in enumerate(lines):
        if re.match(rb"cluster\s*:", line):
            raise Failure(f"{path}:{i + 1}: the role writes cluster: move its keys to edge_cluster in the inventory")
        if re.match(rb"node\s*:|\.\.\.\s*$", line):
            lines[i] = b"# " + line
    lines.append(b"# Added by Ansible, which overwrites this file.")
    for key, value in own.items():
        lines.append(f"{key}: {json.dumps(value, cls=AnsibleJSONEncoder, sort_keys=True)}".encode())
    return b"\n".join(lines) + b"\n"


def strings(value):
    """Yields all strings in a tree of YAML values."""
    if isinstance(value, str):
        yield value
    else:
        for item in value.values() if isinstance(value, dict) else value:
            yield from strings(item)


def without(block, keys):
    return {key: value for key, value in block.items() if key not in keys}


def storing_settings(policy):
    """Returns the settings of a host, route or rule that can affect what is stored."""
    routes, rules = ([storing_settings(item) for item in policy.get(key, [])] for key in ("routes", "rules"))
    folders = tuple(unquote(route["path"])[:-1] for route in routes if len(route) > 1 and route["path"].endswith("*"))
    parts = {key: without(policy.get(key, {}), neutral) for key, neutral in NEUTRAL_BLOCK_KEYS.items()}
    # Even an empty route takes its paths away from an enclosing one, which may bypass the cache.
    parts["routes"] = [route for route in routes if len(route) > 1 or (unquote(route["path"]) + "/").startswith(folders)]
    parts["rules"] = [rule for rule in rules if without(rule, {"when"})]
    return {**without(policy, NEUTRAL_KEYS | parts.keys()), **{key: part for key, part in parts.items() if part}}


def stores_the_same(old, new):
    """Compares two values of hosts_by_name."""
    def settings(host, origins):
        return storing_settings(host), {name: without(origin, NEUTRAL_ORIGIN_KEYS) for name, origin in origins.items()}

    def restricted(host, _):
        """Returns the conditions that an address list makes part of the cache key. Without one, others get its responses."""
        conditions = [rule.get("when", {}) for rule in host.get("rules", []) if {"allow", "deny"} & set(rule.get("access", {}))]
        return {json.dumps(when) for when in conditions if {"methods", "query", "headers", "cookies"} & {*when, *when.get("not", {})}}

    return settings(*old) == settings(*new) and restricted(*old) <= restricted(*new)


def maintenance_hosts(effective):
    """Returns the names for which a rule responds with a 5xx."""
    return sorted(name for name, (host, _) in hosts_by_name(effective).items()
                  if any(rule.get("respond", {}).get("status", "").startswith("5") for rule in host.get("rules", [])))


def drop_unstored_fallbacks(host):
    """Removes a host's fallbacks, unless one replaces a 4xx: only such a response can be stored."""
    policies = [host, *host.get("routes", []), *host.get("rules", [])]
    if not any(status.startswith("4") for policy in policies for status in strings(policy.get("fallback", {}).get("statuses", []))):
        for policy in policies:
            policy.pop("fallback", None)


def hosts_by_name(effective):
    """Maps each host name to its settings and those of the origins that it mentions."""
    config = yaml.load(io.StringIO(effective), Loader=getattr(yaml, "CBaseLoader", yaml.BaseLoader)) or {}
    origins, hosts = config.get("origins", {}), {}
    for host in config.get("hosts", []):
        names = host.pop("names", [])
        drop_unstored_fallbacks(host)
        used = {name: origins[name] for name in strings(storing_settings(host)) if name in origins}
        hosts.update((name, (host, used)) for name in names)
    return hosts


def changed_hosts(before, after):
    """Returns the names under which the new configuration can store other responses than the old one."""
    old, new = hosts_by_name(before), hosts_by_name(after)
    left_to_wildcard = {name for name in old.keys() - new.keys() if any(fnmatch.fnmatch(name, other) for other in new)}
    return sorted(left_to_wildcard | {name for name in new if name not in old or not stores_the_same(old[name], new[name])})


def rollout_order(plans):
    """Returns the nodes to change. The best canary is running, so that it has traffic, and can be restored."""
    return [plan["node"] for plan in sorted(plans, key=lambda plan: (not plan["running"], not plan["restorable"])) if plan["changes"]]


def check_secret(reads):
    """Refuses to generate a secret if the cluster may have one."""
    if any(read.get("secret") for read in reads):
        return
    holders = [read["item"] for read in reads if read.get("unreachable") or read.get("failed") or read.get("clustered")]
    if holders:
        raise Failure(f"Nothing was changed: the cluster secret may be on {', '.join(holders)}, but /etc/edge/cluster.secret "
                      "cannot be read there. Make a node with that file reachable, or list cluster.secret in edge_files.")


class ActionModule(ActionBase):
    _VALID_ARGS = frozenset(["step"])

    def run(self, tmp=None, task_vars=None):
        super().run(tmp, task_vars)
        self.variables = task_vars
        step = self._task.args["step"]
        try:
            if step in ("token", "plan", "schedule", "apply", "prometheus"):
                return getattr(self, step)()
            return self.call(step, run=task_vars["edge_plan"]["run"])
        except (Failure, OSError) as error:
            return {"failed": True, "msg": str(error)}
        finally:
            self._remove_tmp_path(self._connection._shell.tmpdir)

    def token(self):
        """Creates Prometheus's token once."""
        if os.path.exists(self.prometheus_path("edge.token")):
            return {}
        return {"changed": self.write_for_prometheus("edge.token", secrets.token_hex(32).encode() + b"\n", 0o600)}

    def prometheus(self):
        """Writes the scrape configuration of the whole group, whatever --limit says, and the rule files."""
        source = os.path.join(os.path.realpath(self.variables["role_path"]), "../../../prometheus")
        path = self.path(self.var("edge_config"))
        admin = take_admin(config_lines(self.read(path), path), path)
        config, targets = scrape_config(self.read(os.path.join(source, "prometheus.yaml")), admin, self.addresses())
        files = {name: self.read(os.path.join(source, name)) for name in config["rule_files"]}
        for name, value in ((TARGETS, targets), ("prometheus.yaml", config)):
            files[name] = b"# Written by Ansible, which overwrites this file.\n" + yaml.safe_dump(value, default_flow_style=None).encode()
        return {"changed": any([self.write_for_prometheus(name, content, 0o644) for name, content in files.items()])}

    def plan(self):
        result = self.call_with_package("plan", files=self.files(), own_sites=bool(self.var("edge_sites")))
        if result.get("failed"):
            return result
        before, after = result.pop("before"), result.pop("after")
        # Ansible shows a diff only for a task that reports a change.
        result["changed"] = bool(result["changes"] and (self._task.check_mode or self._task.diff))
        if result["changed"] and self._task.diff:
            result["diff"] = [{"before": before, "after": after, "before_header": "edge.yaml", "after_header": "edge.yaml"},
                              {"prepared": "\n".join(result["changes"])}]
        # A new node has no configuration to compare with, and must not empty the cluster's cache.
        result["changed_hosts"] = changed_hosts(before, after) if result["running"] else []
        result["maintenance_hosts"] = maintenance_hosts(after)
        result["restorable"] = bool(before)  # not if the node's present file is invalid
        result["node"] = self.variables["inventory_hostname"]
        return result

    def schedule(self):
        plans = self.var("edge_plans")
        reads = self.variables["edge_secrets"].get("results", [])
        if not all(plan["has_secret"] for plan in plans):
            check_secret(reads)
        nodes = rollout_order(plans)
        size = str(self.var("edge_batch"))
        if not re.fullmatch(r"[1-9][0-9]*", size):
            raise Failure(f"edge_batch is {size}: set it to a number of nodes, 1 or more")
        batches = [nodes[:1]] + [nodes[i:i + int(size)] for i in range(1, len(nodes), int(size))]
        clustered = [plan["node"] for plan in plans if plan["clustered"]] + [read["item"] for read in reads if read.get("clustered")]
        return {"batches": batches, "clustered": clustered, "changed_hosts": sorted({name for plan in plans for name in plan["changed_hosts"]})}

    def apply(self):
        node, plan, schedule = (self.variables[name] for name in ("inventory_hostname", "edge_plan", "edge_schedule"))
        files = self.files()
        if not plan["has_secret"]:
            files["cluster.secret"] = self.variables["edge_secret"]
        canary = schedule["batches"][0] == [node]
        result = self.call_with_package(
            "apply", run=plan["run"], node=node, files=files, own_sites=bool(self.var("edge_sites")),
            maintenance_hosts=plan["maintenance_hosts"],
            # A new node may be the last to be undone, and peers copy from it until then.
            changed_hosts=(plan if plan["running"] else schedule)["changed_hosts"],
            expect_peer=not canary or plan["has_peer"] or any(other != node for other in schedule["clustered"]),
            watch_seconds=self.var("edge_canary_seconds") if canary else 0)
        if not result.get("failed"):
            result["passed"] = node
        return result

    def call(self, step, **args):
        args.update(step=step, urls=self.var("edge_urls"), timeout_seconds=self.var("edge_timeout_seconds"))
        return self._execute_module(module_name="edge_node", module_args=args, task_vars=self.variables)

    def call_with_package(self, step, **args):
        """Uploads the package only if the node asks for it."""
        path = self.path(self.var("edge_package"))
        kind = os.path.splitext(path)[1][1:]
        if kind not in ("deb", "rpm"):
            raise Failure(f"edge_package is '{self.var('edge_package')}': set it to a .deb or .rpm file from make package")
        args.update(package_name=hashlib.sha256(self.read(path)).hexdigest() + "." + kind)
        result = self.call(step, **args)
        if not result.get("needs_package"):
            return result
        directory = self._connection._shell.tmpdir or self._make_tmp_path()
        upload = self._transfer_file(path, self._connection._shell.join_path(directory, "edge." + kind))
        self._fixup_perms2((directory, upload), execute=False)
        return self.call(step, upload=upload, **args)

    def files(self):
        """Returns the node's files for /etc/edge, in base64."""
        path = self.path(self.var("edge_config"))
        sites = self.sites()
        has_tokens = lists_tokens(self.read(path), path) or any(mentions_tokens(content, name) for name, content in sites.items())
        changes_admin = self.var("edge_prometheus") or (not self.has_shared_token() and has_tokens)
        files = {"edge.yaml": node_config(self.read(path), path, self.variables["inventory_hostname"], self.cluster(),
                                          self.admin if changes_admin else None), **sites}
        for path in map(self.path, as_list(self.var("edge_files"))):
            name = os.path.basename(path)
            if name in files:
                raise Failure(f"edge_files: {path} would overwrite another file named {name}: rename or remove it")
            files[name] = self.read(path)
        return {name: base64.b64encode(content).decode() for name, content in files.items()}

    def sites(self):
        """Returns the files of the folder edge_sites, except dotfiles, by their names below /etc/edge."""
        if not self.var("edge_sites"):
            return {}
        folder = self.path(self.var("edge_sites"))
        if not os.path.isdir(folder):  # it must not count as empty, which would remove every site
            raise Failure(f"edge_sites: {folder} is not a folder; relative paths start at the inventory's directory")
        return {"sites/" + name: self.read(os.path.join(folder, name)) for name in os.listdir(folder) if not name.startswith(".")}

    def cluster(self):
        hostvars = self.variables["hostvars"]
        cluster = {"listen": ":7946", "seeds": sorted(self.addresses().values())[:SEEDS_MAX], "site": self.var("edge_site"),
                   "place": self.var("edge_place"), "public": as_list(self.var("edge_public") or [])}
        try:
            cluster["advertise"] = str(ipaddress.ip_address(address(hostvars[self.variables["inventory_hostname"]])))
        except ValueError:
            pass  # a DNS name: edge finds its own address
        cluster = {key: value for key, value in cluster.items() if value}
        return {**cluster, **self.var("edge_cluster"), "secret_file": "/etc/edge/cluster.secret"}

    def addresses(self):
        return {node: address(self.variables["hostvars"][node]) for node in self.variables["groups"][self.var("edge_group")]}

    def has_shared_token(self):
        return "admin.token" in map(os.path.basename, as_list(self.var("edge_files")))

    def admin(self, shared):
        if not self.has_shared_token():
            shared = with_operator(shared)
        if not self.var("edge_prometheus"):
            return shared
        path = self.prometheus_path("edge.token")
        token = "not generated yet" if self._task.check_mode and not os.path.exists(path) else self.read(path).decode(errors="replace").strip()
        if not re.fullmatch(r"[!-~]{32,}|not generated yet", token):
            raise Failure(f"{path} must contain only a token of 32 or more ASCII characters: delete it to get a new one")
        return open_admin(shared, address(self.variables["hostvars"][self.variables["inventory_hostname"]]), token)

    def prometheus_path(self, name):
        directory = self.var("edge_prometheus")
        if not isinstance(directory, str):
            raise Failure(f"edge_prometheus is {directory}: set it to a directory, such as prometheus")
        return os.path.join(self.path(directory), name)

    def write_for_prometheus(self, name, content, mode):
        """Reports whether the file changes."""
        path = self.prometheus_path(name)
        if os.path.isfile(path) and self.read(path) == content:
            return False
        if not self._task.check_mode:
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with tempfile.NamedTemporaryFile(dir=os.path.dirname(path), delete=False) as file:
                file.write(content)
            os.chmod(file.name, mode)
            os.replace(file.name, path)
        return True

    def var(self, name):
        return self._templar.template(self.variables[name])

    def path(self, name):
        return os.path.join(self.variables["inventory_dir"] or ".", os.path.expanduser(name))

    def read(self, path):
        """Returns a file's content, decrypted if Ansible Vault encrypted it."""
        if not os.path.isfile(path):
            raise Failure(f"{path} is not a file; relative paths start at the inventory's directory")
        with open(self._loader.get_real_file(path), "rb") as file:
            return file.read()
