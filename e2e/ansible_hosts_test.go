package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// ansibleFleet is a control machine, an origin and the nodes of an inventory.
type ansibleFleet struct {
	controlMachine *machine
	dir            string // holds the inventory
	command        string
	nodes          []*ansibleNode
	client         *http.Client

	mu                    sync.Mutex
	wrongOriginClients    map[string]bool // the addresses that have reached the wrong origin
	wrongOriginResponse   string          // the wrong origin's response, as a client received it
	onWrongResponseStored func()          // if set, called once the canary has stored that response
}

type ansibleNode struct {
	*bootedMachine
	name, address string
}

const (
	ansibleOrigin   = "10.0.0.9"
	playbookTimeout = 20 * waitTimeout
)

// newAnsibleFleet boots the nodes on the network of a control machine at ansibleOrigin.
func newAnsibleFleet(t *testing.T, control *machine, nodes []*ansibleNode) *ansibleFleet {
	t.Helper()
	for _, program := range []string{"ansible-playbook", "ssh", "sshd", "rpm"} {
		requireProgram(t, program)
	}
	f := &ansibleFleet{controlMachine: control, dir: t.TempDir(), wrongOriginClients: map[string]bool{}}
	f.command = strings.TrimSpace(readManual(t).take(t, "ansible.md", "ansible-playbook"))
	f.client = &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DialContext: f.controlMachine.dial, DisableKeepAlives: true}}
	mustRun(t, "sh", "-ec", `ln -s "$(realpath ..)" "$0/edge"; ssh-keygen -q -t ed25519 -N "" -f "$0/key"`, f.dir)
	// SSH control sockets need a short path. The connections end with the nodes.
	sockets, err := os.MkdirTemp("", "ssh")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(sockets) })
	f.write(t, "ansible.cfg", fmt.Sprintf(`[defaults]
home = %[1]s/home
remote_user = root
private_key_file = %[1]s/key
interpreter_python = /usr/bin/python3
timeout = 60
internal_poll_interval = 0.02
[ssh_connection]
control_path_dir = %[2]s
ssh_args = -F /dev/null -o ControlMaster=auto -o ControlPersist=60s -o UserKnownHostsFile=%[1]s/known_hosts
`, f.dir, sockets))
	f.write(t, "known_hosts", "10.* "+readText(t, filepath.Join(f.dir, "key.pub")))
	for _, n := range nodes {
		n.bootedMachine = boot(t, control.lan.addMachine(t, n.address+"/8"))
		for _, name := range []string{"key", "key.pub"} {
			writeFile(t, n.path("/run/"+name), readText(t, filepath.Join(f.dir, name)))
		}
		n.sh(t, forgetHostSSH+`chmod 600 /run/key
/usr/sbin/sshd -f /dev/null -h /run/key -o AuthorizedKeysFile=/run/key.pub -o StrictModes=no -o 'Subsystem sftp internal-sftp'`)
		f.nodes = append(f.nodes, n)
	}
	return f
}

// startOrigins starts the right origin on port 80, and a wrong one without a home page on port 81.
func (f *ansibleFleet) startOrigins(t *testing.T) {
	t.Helper()
	f.runOnAllNodes(t, `echo "`+ansibleOrigin+` origin.example.com" >>/etc/hosts`)
	for port, handler := range map[string]http.HandlerFunc{
		":80": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Cache-Control", "max-age=3600")
			io.WriteString(w, "right")
		},
		":81": func(w http.ResponseWriter, r *http.Request) {
			from, _, _ := net.SplitHostPort(r.RemoteAddr)
			f.mu.Lock()
			f.wrongOriginClients[from] = true
			f.mu.Unlock()
			w.Header().Set("Cache-Control", "max-age=3600")
			if r.URL.Path == "/" {
				// Fail the health check only after the node has stored a wrong response.
				got := f.get(from, "shop.example.com", "/poisoned")
				f.mu.Lock()
				f.wrongOriginResponse = got
				if f.onWrongResponseStored != nil {
					f.onWrongResponseStored()
				}
				f.mu.Unlock()
				w.WriteHeader(http.StatusNotFound)
			}
			io.WriteString(w, "wrong")
		},
	} {
		var listener net.Listener
		var err error
		f.controlMachine.inNamespace(t, func() { listener, err = net.Listen("tcp", ansibleOrigin+port) })
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: handler}
		go server.Serve(listener)
		t.Cleanup(func() { server.Close() })
	}
}

func (n *ansibleNode) sh(t *testing.T, script string) string {
	t.Helper()
	out, err := n.command("/", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %s: %v\n%s", n.name, script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// runOnAllNodes returns the output of a script on each node.
func (f *ansibleFleet) runOnAllNodes(t *testing.T, script string) (outputs []string) {
	t.Helper()
	for _, n := range f.nodes {
		outputs = append(outputs, n.sh(t, script))
	}
	return outputs
}

func (f *ansibleFleet) write(t *testing.T, name, text string) {
	t.Helper()
	writeFile(t, filepath.Join(f.dir, name), text)
}

// edit replaces text in one of the operator's files.
func (f *ansibleFleet) edit(t *testing.T, name, old, replacement string) {
	t.Helper()
	text := readText(t, filepath.Join(f.dir, name))
	if !strings.Contains(text, old) {
		t.Fatalf("%s does not contain %q", name, old)
	}
	f.write(t, name, strings.ReplaceAll(text, old, replacement))
}

// playbookCommand returns the guide's command with more flags.
func (f *ansibleFleet) playbookCommand(ctx context.Context, flags string) *exec.Cmd {
	return f.controlMachineCommand(ctx, "exec "+f.command+" -e edge_canary_seconds=0.5 "+flags)
}

// controlMachineCommand returns a shell command that runs in the inventory's directory.
func (f *ansibleFleet) controlMachineCommand(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "ip", "netns", "exec", f.controlMachine.name, "sh", "-c", script)
	cmd.Dir, cmd.Env = f.dir, append(os.Environ(), "LC_ALL=C.UTF-8", "PYTHONDONTWRITEBYTECODE=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = waitTimeout
	return cmd
}

// runPlaybook runs the playbook and returns its output.
func (f *ansibleFleet) runPlaybook(t *testing.T, wantSuccess bool, flags string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), playbookTimeout)
	defer cancel()
	out, err := f.playbookCommand(ctx, flags).CombinedOutput()
	if (err == nil) != wantSuccess {
		t.Fatalf("ansible-playbook %s: error %v, want success %v\n%s", flags, err, wantSuccess, tail(string(out), 150))
	}
	return string(out)
}

// get returns the status, body and Cache-Status of a response, or the error.
func (f *ansibleFleet) get(address, host, path string) string {
	req, err := http.NewRequest(http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return err.Error()
	}
	req.Host = host
	resp, err := f.client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s %s", resp.StatusCode, body, resp.Header.Get("Cache-Status"))
}

// startLoad requests hits and misses from the nodes until the test ends. Every response must come from
// the right origin.
func (f *ansibleFleet) startLoad(t *testing.T, nodes ...*ansibleNode) {
	var clients sync.WaitGroup
	var requests atomic.Int64
	for _, n := range nodes {
		clients.Go(func() {
			tick := time.NewTicker(50 * time.Millisecond)
			defer tick.Stop()
			for ; t.Context().Err() == nil; <-tick.C {
				i := requests.Add(1)
				if got := f.get(n.address, "www.example.com", fmt.Sprintf("/%d", i%2*i)); !strings.HasPrefix(got, "200 right") {
					t.Errorf("%s under load: %s", n.name, got)
					return
				}
			}
		})
	}
	t.Cleanup(func() {
		clients.Wait()
		t.Logf("%d requests", requests.Load())
	})
}
