"""Tests the Ansible role's Python code on a temporary directory, with recorded commands. TestAnsibleDecisions runs it."""

import base64
import hashlib
import importlib.util
import json
import os
import pathlib
import re
import tempfile
import types
import unittest
from unittest import mock

ROLE = pathlib.Path(__file__).resolve().parents[2] / "deploy/ansible/roles/edge"
URL = "http://www.test/"
OK, DOWN, MAINTENANCE = "", "no response (origin web: connection refused)", "503 (response from a rule)"


def load(directory):
    spec = importlib.util.spec_from_file_location(directory, ROLE / directory / "edge_node.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


control, node = load("action_plugins"), load("library")


class ControlMachine(unittest.TestCase):
    def test_changed_hosts(self):
        def config(*hosts, a="x"):
            return f"origins: {{a: {{url: {a}}}, b: {{url: y}}}}\nhosts: [{', '.join(hosts)}]"

        www, shop, rest = "{names: [www.test], origin: a}", "{names: [shop.test], origin: b}", "{names: ['*.test'], origin: b}"
        for before, after, want in [
            (config(www, shop), config(shop, www), []),
            (config(www, shop), config(www, shop, a="z"), ["www.test"]),
            (config(www), config(www, shop), ["shop.test"]),
            (config(www, shop), config(shop), []),
            (config(www, rest), config(rest), ["www.test"]),
            (config(www, rest), config(www, rest, a="z"), ["www.test"]),
            ("", config(www), ["www.test"]),
        ]:
            self.assertEqual(control.changed_hosts(before, after), want, after)

    def test_only_storing_settings_are_purged(self):
        def changed(*hosts, origin=""):
            return control.changed_hosts(*(f"origins: {{a: {{url: x, {more}}}}}\nhosts: [{{names: [www.test], origin: a, {host}}}]"
                                           for host, more in zip(hosts, ("", origin))))

        limit, bypass = "access: {rates: [{requests: 1}]}", "{path: /my/*, cache: {bypass: true}}"
        office = "rules: [{when: {not: {headers: [X-Public]}}, access: {allow: [10.0.0.1]}}]"
        for host in ("access: {deny: [192.0.2.1]}", "access: {allow: []}", limit, "cache: {stale_if_error: 24h}", "redirects: [{to: /a}]",
                     f"routes: [{{path: /a/*, {limit}}}]", f"rules: [{{when: {{countries: [DE]}}, {limit}}}]", "rules: [{respond: {status: 503}}]"):
            self.assertEqual((changed("", host), changed(host, "")), ([], []), host)
        for host in ("access: {users_file: f}", "cache: {strip_set_cookie: true}", f"routes: [{bypass}]", "rules: [{replace: {}}]", "future_key: 1"):
            self.assertEqual((changed("", host), changed(host, "")), (["www.test"], ["www.test"]), host)
        for path, want in {"/my": ["www.test"], "/%6dy/a/*": ["www.test"], "/myth": [], "/*": []}.items():
            self.assertEqual(changed(f"routes: [{bypass}]", f"routes: [{bypass}, {{path: {path}, {limit}}}]"), want, path)
        self.assertEqual((changed("", office), changed(office, "")), ([], ["www.test"]))
        self.assertEqual((changed("", "", origin="concurrency: 8"), changed("", "", origin="host: b")), ([], ["www.test"]))

    def test_fallback_origin_is_not_purged(self):
        before = "origins: {a: {url: x}}\nhosts: [{names: [www.test], origin: a}]"
        after = "origins: {a: {url: x}, b: {url: y}}\nhosts: [{names: [www.test], origin: a, fallback: {origins: [b]}}]"
        self.assertEqual(control.changed_hosts(before, after), [])
        for stored in ("[b], statuses: [404]}", "[b]}, routes: [{path: /a, fallback: {statuses: [502, 410]}}]"):
            config = after.replace("[b]}", stored)
            self.assertEqual(control.changed_hosts(config, config.replace("url: y", "url: z")), ["www.test"], stored)

    def test_operator_has_every_scope(self):
        scopes = {line.split('"')[1] for line in (ROLE.parents[3] / "admin/scope.go").read_text().splitlines() if ' Scope = "' in line}
        self.assertIn("read", scopes)
        self.assertEqual(scopes - set(control.ALL_SCOPES), set())

    def test_maintenance_hosts(self):
        hosts = "hosts: [{names: [a, b], rules: [{respond: {status: 503}}]}, {names: [c], rules: [{respond: {}}, {origin: a}]}, {names: [d]}]"
        self.assertEqual(control.maintenance_hosts(hosts), ["a", "b"])

    def test_operator_is_listed_beside_other_tokens(self):
        def names(admin, files=(), prometheus=""):
            action = object.__new__(control.ActionModule)
            action.variables = {"inventory_dir": "/", "inventory_hostname": "a", "hostvars": {"a": {"ansible_host": "10.0.0.5"}}}
            action.var = {"edge_config": "edge.yaml", "edge_files": files, "edge_prometheus": prometheus}.get
            action.read = lambda path: f"other: &other {{}}\nadmin: {admin}".encode() if path == "/edge.yaml" else b"t" * 32
            action.cluster, action._task = dict, mock.Mock(check_mode=False)
            return [token["name"] for token in control.yaml.safe_load(base64.b64decode(action.files()["edge.yaml"]))["admin"].get("tokens", [])]

        for prometheus, more in (("", []), ("p", ["ansible-prometheus"])):
            self.assertEqual(names("{tokens: [{name: ci}]}", [], prometheus), ["ci", "operator", *more])
            self.assertEqual(names("{tokens: [{name: operator}]}", [], prometheus), ["operator", "ansible-operator", *more])
            self.assertEqual(names("{tokens: [{name: ci}]}", ["secrets/admin.token"], prometheus), ["ci", *more])
        self.assertEqual((names("{}"), names("*other")), ([], []))

    def test_folder_of_sites(self):
        with tempfile.TemporaryDirectory() as inventory:
            action = object.__new__(control.ActionModule)
            action.variables = {"inventory_dir": inventory, "inventory_hostname": "a"}
            action.var = {"edge_config": "edge.yaml", "edge_files": [], "edge_sites": "clients"}.get
            action.read, action.cluster = lambda path: pathlib.Path(path).read_bytes(), dict
            pathlib.Path(inventory, "edge.yaml").write_text("include: [sites/*.yaml]")
            self.assertRaisesRegex(control.Failure, "not a folder", action.files)
            os.mkdir(inventory + "/clients")
            pathlib.Path(inventory, "clients/.keep").touch()
            pathlib.Path(inventory, "clients/a.yaml").write_text("admin: {tokens: [{name: a}]}")
            files = action.files()
            self.assertEqual(sorted(files), ["edge.yaml", "sites/a.yaml"])
            self.assertIn(node.OPERATOR_HASH, base64.b64decode(files["edge.yaml"]))

    def test_rollout_order(self):
        plans = [{"node": name, "running": name != "new", "restorable": name not in ("new", "edited"), "changes": name != "current"}
                 for name in ("new", "edited", "current", "b", "a")]
        self.assertEqual(control.rollout_order(plans), ["b", "a", "edited", "new"])

    def test_no_second_secret(self):
        for read in ({"unreachable": True}, {"failed": True}, {"secret": "", "clustered": True}):
            with self.assertRaisesRegex(control.Failure, "may be on a,"):
                control.check_secret([{"item": "a", **read}, {"item": "b", "secret": ""}])
            control.check_secret([{"item": "a", **read}, {"item": "b", "secret": "c2VjcmV0"}])
        control.check_secret([{"item": "a", "secret": "", "clustered": False}])

    def test_encodings(self):
        text = "data: café # {{ x }}\nnode: old\n"
        want = control.node_config(text.encode(), "f", "a", {})
        self.assertRegex(want.decode(), r'^data: café # \{\{ x \}\}\n# node: old\n#.*\nnode: "a"\ncluster: \{\}\n$')
        for encoding in ("utf-8-sig", "utf-16"):
            self.assertEqual(control.node_config(text.replace("\n", "\r\n").encode(encoding), "f", "a", {}), want)
        with self.assertRaisesRegex(control.Failure, "f:3: .*edge_cluster"):
            control.node_config(text.encode() + b"cluster: {}", "f", "a", {})

    def test_admin_section_is_opened(self):
        def opened(text, own="10.0.0.5"):
            config = control.node_config(text, "f", "a", {}, lambda admin: control.open_admin(admin, own, "secret"))
            self.assertEqual(config.splitlines().index(b"data: d"), len(control.config_lines(text, "f")) - 1)
            return control.yaml.safe_load(config)["admin"]

        for text, listen in {
            "": "10.0.0.5:8081", "admin:\n": "10.0.0.5:8081", "admin: {listen: off}\n": "10.0.0.5:8081",
            "admin:\n  listen: 127.0.0.1:9000 # local\n# note\n\n  tokens:\n": "10.0.0.5:9000",
            "admin: {\n  listen: '[::1]:81'\n}\n": "10.0.0.5:81", "admin: {listen: ':8081', public: true}\n": ":8081",
        }.items():
            for encoding in ("utf-8", "utf-16"):
                admin = opened((text + "data: d").replace("\n", "\r\n").encode(encoding))
                self.assertEqual((admin["listen"], admin["public"]), (listen, True), text)
                self.assertEqual([token["sha256"] for token in admin["tokens"]], [node.OPERATOR_HASH.decode(), hashlib.sha256(b"secret").hexdigest()])
        admin = opened(b"admin: {tokens: [{name: cms, expires: 2030-01-01T00:00:00Z}]}\ndata: d", "fd00::5")
        self.assertEqual((admin["listen"], admin["tokens"][:-1]), ("[fd00::5]:8081", [{"name": "cms", "expires": "2030-01-01T00:00:00Z"}]))
        for own in ("192.88.99.1", "fra-1.example.net"):
            self.assertRaisesRegex(control.Failure, "plain HTTP to " + own, opened, b"data: d", own)
            self.assertEqual(opened(b"admin: {tls: {cert: c}}\ndata: d", own)["listen"], own + ":8081")
            self.assertRaisesRegex(control.Failure, "plain HTTP to " + own, opened, b"admin: {listen: ':81', public: true}\ndata: d", own)
        for text, message in {
            "listen: '192.88.99.1:81', public: true": "plain HTTP to 192.88.99.1", "listen: ':81'": "set admin.public",
            "listen: '0.0.0.0:81', public: false": "set admin.public", "listen: '${ADMIN:-127.0.0.1:81}'": "without variables",
        }.items():
            self.assertRaisesRegex(control.Failure, message, opened, f"admin: {{{text}}}\ndata: d".encode())
        for text in (b"admin: [a]", b"admin: {listen: [a]}", b"admin: *other", b"admin: {tokens: a}", b"admin: {"):
            self.assertRaisesRegex(control.Failure, "^f:2: ", opened, b"data: d\n" + text)

    def test_scrape_config(self):
        example = (ROLE / "../../../prometheus/prometheus.yaml").read_bytes()
        config, targets = control.scrape_config(example, {"listen": ":9000", "public": "true", "tls": {"cert": "c"}}, {"a": "a.example.net"})
        job = config["scrape_configs"][0]
        self.assertEqual((job["file_sd_configs"], job.get("static_configs")), ([{"files": [control.TARGETS]}], None))
        self.assertEqual((job["scheme"], targets), ("https", [{"targets": ["a.example.net:9000"], "labels": {"instance": "a"}}]))


class RunningNode(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        etc, state = directory.name + "/etc/", directory.name + "/state/"
        os.mkdir(etc)
        os.mkdir(state)
        self.config = pathlib.Path(etc + "edge.yaml")
        self.config.write_text("right")
        self.commands, self.failing, self.certificates = [], set(), []
        self.probes = {}  # by the content of edge.yaml: the errors of successive probes, of which the last repeats
        for patch in (mock.patch("shutil.chown"), mock.patch.multiple(
                node, ETC=etc, STATE=state, JOURNAL=state + "journal", INSTALLED=state + "installed", CLAIM=directory.name + "/claim",
                EDGE=directory.name + "/edge", run=self.command, process=lambda: "/proc/self", data_directory=lambda: etc,
                service=lambda name: "enabled", digest=lambda path: "", status=lambda: ({}, ""),
                installed_package=lambda: None)):
            patch.start()
            self.addCleanup(patch.stop)

    def command(self, program, *args, check=True, **_):
        self.commands.append(" ".join((os.path.basename(program), *args)))
        error = "failed" if program == node.EDGE and args[0] in self.failing else ""
        if args[0] == "probe":
            results = self.probes.get(self.config.read_text(), [OK])
            result = results.pop(0) if len(results) > 1 else results[0]
            error = result and f"edge: probe: {args[-1]}: {result}"
        if check and error:
            raise node.Failure(error)
        stdout = json.dumps({"certificates": self.certificates.pop(0)}) if args[0] == "certs" and self.certificates else ""
        return types.SimpleNamespace(returncode=int(bool(error)), error=error, stdout=stdout.encode(), stderr=b"")

    def step(self, name, config=None, hosts=(), urls=(), timeout=0, maintenance=(), sites=None):
        params = {"files": {"edge.yaml": base64.b64encode(config.encode())} if config else {}, "package_name": None, "urls": urls,
                  "changed_hosts": list(hosts), "node": "a", "expect_peer": False, "watch_seconds": 0, "timeout_seconds": timeout,
                  "maintenance_hosts": maintenance}
        if sites is not None:
            params["own_sites"] = True
            params["files"].update({"sites/" + name: base64.b64encode(text.encode()) for name, text in sites.items()})
        self.commands.clear()
        self.module = mock.Mock(params=params, check_mode=False)
        return getattr(node.Node(self.module), name)()

    def purged(self):
        return [command.partition("a change ")[2] for command in self.commands if command.startswith("edge purge")]

    def test_undo(self):
        self.step("apply", "wrong", ["www.test"])
        self.assertEqual((self.config.read_text(), self.purged()), ("wrong", []))
        self.step("undo")
        self.assertEqual((self.config.read_text(), self.purged(), os.listdir(node.STATE)), ("right", ["--host www.test"], []))

    def test_sites_are_copied_removed_and_restored(self):
        folder = self.config.parent / "sites"

        def on_node():
            return {path.name: path.read_text() for path in folder.iterdir()}

        self.step("apply", "right", sites={"a.yaml": "a", "b.yaml": "b"})
        self.step("commit")
        self.step("apply", "right")
        self.step("commit")
        self.assertEqual(on_node(), {"a.yaml": "a", "b.yaml": "b"})
        self.step("apply", "right", sites={"b.yaml": "new", "c.yaml": "c"})
        self.assertEqual(on_node(), {"b.yaml": "new", "c.yaml": "c"})
        self.assertIn("edge reload", self.commands)
        self.step("undo")
        self.assertEqual(on_node(), {"a.yaml": "a", "b.yaml": "b"})
        view = str(self.config.parent.parent / "view") + "/"
        node.check_config(node.EDGE, view, {"sites/a.yaml": None, "sites/b.yaml": node.ETC.encode()}, own_sites=True)
        self.assertEqual({path.name: path.read_text() for path in pathlib.Path(view, "sites").iterdir()}, {"b.yaml": view})

    def outcome(self, before, after, **args):
        """Tries a change with these results of probes, and then restores the node."""
        self.probes = {"right": list(before), "new": list(after)}
        try:
            self.step("apply", "new", urls=[URL], **args)
            result = "warned" if self.module.warn.called else "kept"
        except node.Failure:
            result = "undone"
        purged = self.step("undo")["purged"]
        self.assertEqual(self.purged(), ["--host " + host for host in purged])
        return " ".join([result, *purged])

    def test_change_is_blamed_only_for_new_failures(self):
        for outage in (DOWN, "503 (origin web)", "429 (origin web)", "200 (origin web: unexpected EOF)"):
            for before, after, want in [
                ([DOWN], [outage], "warned"), ([OK, OK, outage], [outage], "warned"), ([MAINTENANCE], [outage], "warned"),
                ([outage], [OK], "kept"), ([OK], [outage, outage, OK], "kept"), ([OK], [outage], "undone"),
                (["421 (unknown host)"], [outage], "undone"), ([outage], ["404 (origin web)"], "undone"),
                ([outage], ["403 (address)"], "undone"), ([outage], ["308 (redirect to /a)"], "undone"),
                ([outage], ["404 (response from a rule)"], "undone"), ([outage], ["this token is unknown"], "undone"),
            ]:
                self.assertEqual(self.outcome(before, after), want, (before, after))
        self.assertEqual(self.outcome([OK], [MAINTENANCE]), "warned")
        self.assertEqual(self.outcome([OK], ["404 (origin web)"]), "undone www.test")
        self.assertEqual(self.outcome([DOWN], ["404 (origin web)"], hosts=["www.test"]), "undone www.test")
        self.assertEqual(self.outcome(["404 (origin web)"], ["404 (origin web)"]), "undone")

    def test_interrupted_change_does_not_excuse_itself(self):
        self.probes = {"wrong": [DOWN]}
        for _ in range(2):
            self.assertRaisesRegex(node.Failure, "no response", self.step, "apply", "wrong", urls=[URL])

    def test_expected_problems(self):
        def outcome(probe, what, nodes_before="", **args):
            def status():
                nodes = "a" if self.config.read_text() == "new" else nodes_before
                return {"not_ready": [], "problems": nodes and [{"level": "critical", "what": what, "code": what.split()[0],
                                                                 "subjects": what.split()[1:], "nodes": list(nodes)}]}, ""

            with mock.patch.object(node, "status", status):
                return self.outcome([probe], [probe], **args)

        errors = "host-most-5xx shop.test"
        for what in ("origin-down web", errors):
            self.assertEqual((outcome(DOWN, what), outcome(OK, what), outcome(OK, what, "ab")), ("warned", "undone", "kept"), what)
        for what in ("origin-down web2", "node-out-of-service"):
            self.assertEqual(outcome(DOWN, what), "undone", what)
        self.assertEqual(outcome(OK, errors, maintenance=["shop.test"]), "kept")
        self.assertEqual(outcome(MAINTENANCE, errors, maintenance=["www.test"]), "undone")

    def outcome_of_problems(self, before, after):
        def status():
            return {"not_ready": [], "problems": after if self.config.read_text() == "new" else before}, ""

        with mock.patch.object(node, "status", status):
            return self.outcome([OK], [OK])

    def test_codes_are_those_of_edge(self):
        manual = (ROLE.parents[3] / "docs/reference/problems.md").read_text()
        for code in (*node.WARNING_CODES, *node.FLOOD_CODES, node.NO_CERTIFICATE, "origin-down", "host-most-5xx"):
            self.assertIn(f"| `{code}` |", manual)

    def test_closed_address_removed_certificate_and_stalled_disk_only_warn(self):
        for code in node.WARNING_CODES:
            self.assertEqual(self.outcome_of_problems([], [{"level": "critical", "what": "any", "code": code}]), "warned", code)

    def test_problem_is_known_by_its_code(self):
        def problem(what, code, *subjects, **more):
            return {"level": "critical", "what": what, "code": code, "subjects": list(subjects), **more}

        for before, after, want in [
            (problem("stream a is down", "stream-down", "a"), problem("reworded", "stream-down", "a"), "kept"),
            (problem("the same", "stream-down", "a"), problem("the same", "stream-down", "b"), "undone"),
            (problem("more", "stream-down", omitted=1), problem("reworded", "stream-down", "b"), "kept"),
            (problem("more", "stream-down", omitted=1), problem("reworded", "origin-down", "b"), "undone"),
        ]:
            self.assertEqual(self.outcome_of_problems([before], [after]), want, (before, after))

    def test_summary_is_no_new_problem(self):
        self.assertEqual(node.critical({"problems": [{"level": "critical", "what": 'more like "origin NAME is down"', "code": "origin-down", "omitted": 2}]}), [])

    def test_problem_that_was_omitted_is_not_new(self):
        down = {"level": "critical", "what": "origin k is down", "code": "origin-down", "subjects": ["k"]}
        for code, omitted, want in (("origin-down", 1, "kept"), ("origin-down", 0, "undone"), ("stream-down", 1, "undone")):
            problems = {"right": {"level": "critical", "what": "another", "code": code, "omitted": omitted}, "new": down}
            with mock.patch.object(node, "status", lambda by=problems: ({"not_ready": [], "problems": [by[self.config.read_text()]]}, "")):
                self.assertEqual(self.outcome([OK], [OK]), want, (code, omitted))

    def test_remedy_for_a_flood_is_kept(self):
        for before, want in {"origin-overloaded": "kept", "origin-requests-pile-up": "kept", "disk-slow": "undone"}.items():
            problems = {"right": {"level": "warning", "what": "any", "code": before},
                        "new": {"level": "critical", "what": "5xx", "code": "host-most-5xx", "subjects": ["a"]}}
            with mock.patch.object(node, "status", lambda by=problems: ({"not_ready": [], "problems": [by[self.config.read_text()]]}, "")):
                self.assertEqual(self.outcome([OK], [OK]), want, before)

    def test_listed_token_is_neither_repeated_nor_revived(self):
        def apply(hashed):
            shared = f"admin: {{tokens: [{{name: mine, sha256: {hashed}}}]}}".encode()
            self.step("apply", control.node_config(shared, "f", "a", {}, control.with_operator).decode())
            return [token["sha256"] for token in control.yaml.safe_load(self.config.read_text())["admin"]["tokens"]]

        pathlib.Path(node.ETC + "admin.token").write_text("token\n")
        own = hashlib.sha256(b"token").hexdigest()
        for _ in range(2):
            self.assertEqual(apply("other"), ["other", own])
        self.assertEqual(apply(own.upper()), [own.upper()])
        self.assertRaisesRegex(node.Failure, "entry was removed", apply, "other")

    def test_wildcard_purge_is_reported(self):
        self.step("apply", "wrong", ["*.test", "www.test"])
        self.assertEqual(self.step("undo")["purged"], ["all hosts"])
        self.assertEqual(self.purged(), ["--all"])
        self.assertIn("*.test", self.module.warn.call_args[0][0])

    def test_finishing_an_interrupted_change_purges_nothing(self):
        self.step("apply", "new", ["www.test"])
        self.step("apply", "new")
        self.assertEqual(self.purged(), [])

    def test_failed_purge_is_repeated(self):
        for interrupted in (["undo"], ["apply", "right", ["www.test"]]):
            self.step("apply", "wrong", ["www.test"])
            self.failing = {"purge"}
            self.assertRaises(node.Failure, self.step, *interrupted)
            self.failing = set()
            self.step("apply", "right")
            self.assertEqual(self.purged(), ["--host www.test"], interrupted)
            self.step("commit")

    def test_undo_stops_a_node_only_if_it_can_start(self):
        self.step("apply", "new")
        self.failing = {"reload", "restart", "check"}
        self.assertRaisesRegex(node.Failure, "previous configuration is invalid", self.step, "undo")
        self.assertNotIn("systemctl restart edge.service", self.commands)
        self.failing = {"reload", "restart"}
        self.step("undo")
        self.assertIn("systemctl restart edge.service", self.commands)

    def test_first_certificate(self):
        def entry(name="www.a.test", source="acme", nodes="a", **more):
            return {"name": name, "source": source, "nodes": list(nodes), **more}

        def warnings(before, *answers, urls=(), timeout=60):
            self.certificates = [before, *answers]
            with mock.patch("time.sleep"):
                self.step("apply", "new", urls=urls, timeout=timeout)
            return [call[0][0] for call in self.module.warn.call_args_list]

        ordering, failed, issued = entry(), entry(last_error="points elsewhere"), entry(serial="1")
        message, https = "no ACME certificate for www.a.test: points elsewhere", ["https://WWW.a.test:443/"]
        self.assertEqual(warnings([], [ordering], [ordering], [issued], urls=https), [])
        self.assertEqual(warnings([], [ordering], [failed], urls=["http://www.a.test/", "https://other.test/"]), [message])
        self.assertRegex(warnings([], [ordering], timeout=-1)[0], "has not finished")
        self.assertRaisesRegex(node.Failure, message, warnings, [], [ordering], [failed], urls=https)
        wildcard = {**failed, "name": "*.a.test"}
        self.assertRaises(node.Failure, warnings, [], [wildcard], urls=https)
        self.assertEqual(len(warnings([issued], [wildcard, issued], urls=https)), 1)
        # A name that has HTTPS from a file must not lose it.
        for name in ("www.a.test", "*.a.test"):
            file = entry(name, "file", "ab", serial="2")
            self.assertRaisesRegex(node.Failure, message, warnings, [file], [failed, {**file, "nodes": ["b"]}])
            warnings([file], [failed, file], urls=https)

    def test_unknown_certificates_are_no_proof(self):
        self.failing = {"certs"}
        self.step("apply", "new")
        with mock.patch.object(node, "status", lambda: ({"problems": [{"what": "no ACME certificate for www.a.test", "code": node.NO_CERTIFICATE}]}, "")):
            self.assertRaises(node.Failure, node.certificates, "a")

    def test_operator_keeps_the_token(self):
        token = pathlib.Path(node.ETC + "admin.token")
        for present in (None, b"generated\n", "saved on Windows\r\n".encode("utf-16")):
            if present:
                token.write_bytes(present)
            self.step("apply", node.OPERATOR_HASH.decode())
            self.assertEqual(token.read_bytes(), present or token.read_bytes())
            text = token.read_text("utf-16" if present and present[0] > 127 else "utf-8").strip()
            self.assertEqual(self.config.read_text(), hashlib.sha256(text.encode()).hexdigest())

    def test_later_run_takes_over(self):
        with mock.patch("fcntl.flock"), mock.patch.object(node.Node, "plan_in", lambda *_: {}), mock.patch("tempfile.TemporaryDirectory"):
            first, second = self.step("plan")["run"], self.step("plan")["run"]
            node.lock(second)
            self.assertRaisesRegex(node.Failure, "later run", node.lock, first)
            os.remove(node.CLAIM)
            node.lock(first)


unittest.main()
