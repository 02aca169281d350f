"""Tests the Ansible role's Python code on a temporary directory, with recorded commands. TestAnsibleDecisions runs it."""

import base64
import importlib.util
import os
import pathlib
import tempfile
import types
import unittest
from unittest import mock

ROLE = pathlib.Path(__file__).resolve().parents[2] / "deploy/ansible/roles/edge"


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


class RunningNode(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        etc, state = directory.name + "/etc/", directory.name + "/state/"
        os.mkdir(etc)
        os.mkdir(state)
        self.config = pathlib.Path(etc + "edge.yaml")
        self.config.write_text("right")
        self.commands, self.failing = [], set()
        for patch in (mock.patch("shutil.chown"), mock.patch.multiple(
                node, ETC=etc, STATE=state, JOURNAL=state + "journal", INSTALLED=state + "installed", CLAIM=directory.name + "/claim",
                EDGE=directory.name + "/edge", run=self.command, process=lambda: "/proc/self", data_directory=lambda: etc,
                service=lambda name: "enabled", digest=lambda path: "", supports=lambda *_: True, status=lambda: ({}, ""),
                installed_package=lambda: None)):
            patch.start()
            self.addCleanup(patch.stop)

    def command(self, program, *args, check=True, **_):
        self.commands.append(" ".join((os.path.basename(program), *args)))
        error = "failed" if program == node.EDGE and args[0] in self.failing else ""
        if check and error:
            raise node.Failure(error)
        return types.SimpleNamespace(returncode=int(bool(error)), error=error, stdout=b"", stderr=b"")

    def step(self, name, config=None, hosts=()):
        params = {"files": {"edge.yaml": base64.b64encode(config.encode())} if config else {}, "package_name": None, "urls": [],
                  "changed_hosts": list(hosts), "expect_peer": False, "watch_seconds": 0, "timeout_seconds": 0}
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

    def test_wildcard_purge_is_reported(self):
        self.step("apply", "wrong", ["*.test", "www.test"])
        self.step("undo")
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

    def test_later_run_takes_over(self):
        with mock.patch("fcntl.flock"), mock.patch.object(node.Node, "plan_in", lambda *_: {}), mock.patch("tempfile.TemporaryDirectory"):
            first, second = self.step("plan")["run"], self.step("plan")["run"]
            node.lock(second)
            self.assertRaisesRegex(node.Failure, "later run", node.lock, first)
            os.remove(node.CLAIM)
            node.lock(first)


unittest.main()
