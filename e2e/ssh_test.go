package e2e

// ssh_test.go lets booted machines reach each other by SSH, whatever the host's own set-up is.

import "testing"

// forgetHostSSH removes what a machine has inherited from the host, and could make a login as root fail:
// a locked or expired account, another shell, rules against logins, and the host's SSH settings.
const forgetHostSSH = `usermod --password '*' --expiredate '' --shell /bin/bash root
rm -rf ~/.ssh ~/.bashrc /etc/ssh/sshrc /etc/hosts.deny /etc/nologin /run/nologin
mkdir -p /run/sshd
`

// awaitSSH waits until root can log in to each address from b. If that fails, it prints ssh's error.
func (b *bootedMachine) awaitSSH(t *testing.T, addresses ...string) {
	t.Helper()
	var failure []byte
	defer func() {
		if t.Failed() {
			t.Logf("ssh said:\n%s", failure)
		}
	}()
	for _, address := range addresses {
		eventually(t, "SSH to "+address+" works", func() bool {
			var err error
			failure, err = b.command("/", "ssh "+address+" true").CombinedOutput()
			return err == nil
		})
	}
}
