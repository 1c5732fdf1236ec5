package survey

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// surveyAfter runs a shell command and then Script, in a new network namespace. The wrapper, if any, runs the shell.
func surveyAfter(t *testing.T, command string, wrapper ...string) Facts {
	t.Helper()
	netdrivertest.NewNS(t)

	args := append(wrapper, "sh", "-s")
	sh := exec.CommandContext(t.Context(), args[0], args[1:]...)
	sh.Stdin = strings.NewReader("set -e\n" + command + "\nset +e\n" + Script)
	out, err := sh.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	f, err := Parse(string(out))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestScriptDescribesThisMachine(t *testing.T) {
	f := surveyAfter(t, "")
	if f.System != "Linux" || f.Arch() != runtime.GOARCH || f.Free == 0 || f.Time.IsZero() || f.UserNamespace {
		t.Errorf("got %+v", f)
	}
}

func TestScriptFindsUserNamespace(t *testing.T) {
	if !surveyAfter(t, "", "unshare", "--map-root-user").UserNamespace {
		t.Error("the user namespace was not noticed")
	}
}

func TestScriptFindsDockersRuntime(t *testing.T) {
	for owner, want := range map[string]bool{"containerd.io": true, "runc": false} {
		t.Run(owner, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "dpkg-query"), []byte("#!/bin/sh\necho "+owner+": $2\n"), 0o755); err != nil {
				t.Fatal(err)
			}
			const onlyRunc = `command() { [ "$2" = runc ] && echo /usr/bin/runc; }`
			if got := surveyAfter(t, "PATH="+dir+":$PATH\n"+onlyRunc).DockersRuntime; got != want {
				t.Errorf("got %v", got)
			}
		})
	}
}

func TestScriptFindsFirewall(t *testing.T) {
	const input = "nft 'table inet filter { chain input { type filter hook input priority 0; "
	for name, c := range map[string]struct{ command, want string }{
		"Debian's empty file": {input + "}; }'", ""},
		"a policy":            {input + "policy drop; }; }'", "nftables"},
		"a last rule":         {input + "tcp dport 22 accept; reject; }; }'", "nftables"},
		"a ban":               {"iptables-nft -A INPUT -s 192.0.2.9 -j REJECT", ""},
		"no pings":            {"iptables-nft -A INPUT -p icmp -j DROP", ""},
		"a REJECT":            {"iptables-nft -A INPUT -j REJECT", "iptables"},
		"legacy":              {"ip6tables-legacy -w -P INPUT DROP", "iptables"},
		"Docker":              {"iptables-nft -N DOCKER-USER; iptables-nft -P FORWARD DROP", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if f := surveyAfter(t, c.command); f.Firewall != c.want || f.FirewallOpen {
				t.Errorf("got %q, open: %v; want %q", f.Firewall, f.FirewallOpen, c.want)
			}
		})
	}
}

func TestScriptFindsNoExec(t *testing.T) {
	if !surveyAfter(t, "mount -t tmpfs -o noexec none /var/lib", "unshare", "--mount").NoExec {
		t.Error("the mount option was not noticed")
	}
}

func TestScriptAsksForRuncBesideAnOldCrun(t *testing.T) {
	for version, want := range map[string]bool{"1.8.1": true, "1.21": false} {
		t.Run(version, func(t *testing.T) {
			const onlyCrun = `command() { [ "$2" = crun ] || [ "$2" = apt-get ]; }`
			if lacks := surveyAfter(t, onlyCrun+"\ncrun() { echo crun version "+version+"; }").Lacks; slices.Contains(lacks, "runc") != want {
				t.Errorf("it lacks %q", lacks)
			}
		})
	}
}

func TestScriptFindsComposeProjects(t *testing.T) {
	const setUp = `mount -t tmpfs none /var; mount -t tmpfs none /run; mkdir /var/lib
[ ! -d /etc/docker ] || mount -t tmpfs none /etc/docker
echo $$ >/run/docker.pid
add() {
	mkdir -p $dir/containers/$1
	printf '{"State":{"Running":%s},"Config":{"Labels":{"com.docker.compose.project":"%s"}}}' $2 $3 >$dir/containers/$1/config.v2.json
}
add 1 true wiki; add 2 true shop; add 3 true shop; add 4 false blog`

	for dir, flags := range map[string]string{
		"/var/lib/docker":                        "",
		"/var/snap/docker/common/var-lib-docker": "",
		"/var/chosen":                            "--debug --data-root /var/chosen",
		"/var/joined":                            "--data-root=/var/joined --debug",
	} {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			asDockerd := "exec sh -s dockerd " + flags // gives the script's own shell the command line of Docker's daemon
			got := surveyAfter(t, "dir="+dir+"\n"+setUp, "unshare", "--mount", "sh", "-c", asDockerd).ComposeProjects
			if !slices.Equal(got, []string{"shop", "wiki"}) {
				t.Errorf("got %q", got)
			}
		})
	}
}
