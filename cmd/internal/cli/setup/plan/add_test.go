package plan

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
	"github.com/minictl/minictl/cmd/internal/cli/setup/survey"
)

func bare() Host {
	return Host{Login: "ssh://root@new", Facts: survey.Facts{
		System: "Linux", Machine: "x86_64", Kernel: "6.1.0-18-amd64", Hostname: "new.example.com",
		Time: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), Systemd: true, HasDocker: true, Free: 20e9, Installer: "apt-get",
	}}
}

func client(version string) *source.Source {
	return &source.Source{Name: "this client", Version: version, Files: []source.File{{Arch: "amd64", Format: source.Archive, ProgramSum: "sum"}}}
}

func release(version string) *source.Source {
	s := &source.Source{Name: "bin/release", Version: version}
	for _, format := range []string{source.Archive, source.Deb, source.RPM} {
		s.Files = append(s.Files, source.File{Arch: "amd64", Format: format})
	}
	return s
}

// status has a node for each "NAME ROLE". The first leads, and answers.
func status(version string, nodes ...string) api.ClusterStatus {
	st := api.ClusterStatus{ClusterID: "ours", State: "cluster", Encryption: "on", Verdict: "All is well", Protocol: protocol.Number}
	for _, n := range nodes {
		name, role, _ := strings.Cut(n, " ")
		row := api.ClusterNodeStatus{ID: name, Name: name, Role: role, NodeRole: api.RoleManager, Status: "Ready", Version: version}
		if role == "worker" {
			row.NodeRole = api.RoleWorker
		}
		st.Nodes = append(st.Nodes, row)
	}

	st.Self, st.Leader = st.Nodes[0].ID, st.Nodes[0].ID
	return st
}

func addrs(list string) (out []netip.Addr) {
	for a := range strings.FieldsSeq(list) {
		out = append(out, netip.MustParseAddr(a))
	}
	return out
}

func wantMatch(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		t.Errorf("got:\n%s\nwant: %s", got, pattern)
	}
}

type addCase struct {
	h   Host
	c   *Cluster
	src *source.Source
	req Request
}

// runs gives the host a daemon of version 1.0.0, by itself or in a cluster.
func (c *addCase) runs(state, clusterID, role string) {
	st := status("1.0.0", "new "+role)
	st.State, st.ClusterID = state, clusterID
	c.h.Program, c.h.Version, c.h.Used, c.h.Status = "/usr/local/bin/minictl", "1.0.0", true, &st
	c.h.HasUnit, c.h.Active = true, true
}

func (c *addCase) member(role string) {
	c.runs("cluster", "ours", role)
	c.c.Status = status("1.0.0", "one voter", "new "+role)
}

func TestAdd(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*addCase)
		want   string
	}{
		"first": {func(c *addCase) { c.c, c.h.Lacks = nil, []string{"runc"} },
			`^install runc with apt-get\ninstall minictl 1.0.0 from this client, below /usr/local\nstart the daemon.*\nstart a new, encrypted cluster[^!]*$`},
		"first in clear": {func(c *addCase) { c.c, c.req.Encrypt, c.h.Firewall = nil, new(false), "ufw" },
			`ufw allow 4789/udp.*without encryption`},
		"first as a worker": {func(c *addCase) { c.c, c.req.Role = nil, api.RoleWorker }, `^no: there is no cluster yet`},
		"manager with sudo": {func(c *addCase) { c.h.User = "admin" }, `add admin to the group minictl.*join the cluster as a manager`},
		"worker with sudo":  {func(c *addCase) { c.h.User, c.req.Role = "admin", api.RoleWorker }, `boot\njoin the cluster as a worker`},
		"deb":               {func(c *addCase) { c.src = release("1.0.0") }, `from bin/release, as a deb\n`},
		"rpm":               {func(c *addCase) { c.src, c.h.Installer = release("1.0.0"), "dnf" }, `as an rpm`},
		"firewalld": {func(c *addCase) { c.h.Firewall, c.req.Advertise = "firewalld", "203.0.113.7:8946" },
			`--permanent --add-port=8946/tcp --add-port=8946/udp --add-port=8947/udp --add-port=80/tcp --add-port=443/tcp && .*=mini_gwbridge .*--reload`},

		"macOS":         {func(c *addCase) { c.h.System = "Darwin" }, `^no: it runs Darwin`},
		"old and small": {func(c *addCase) { c.h.Machine, c.h.Kernel = "armv7l", "5.4.0" }, `^no: 2 things.*armv7l.*Linux 5.4.0`},
		"arm64":         {func(c *addCase) { c.h.Machine = "aarch64" }, `^no: this client has no program .*go run ./cmd/build.*--from`},
		"full disk":     {func(c *addCase) { c.h.Free = 1e8 }, `^no: /var/lib has 100MB free`},
		"noexec":        {func(c *addCase) { c.h.NoExec = true }, `^no: .*mounted noexec.*/etc/fstab`},
		"small disk":    {func(c *addCase) { c.h.Free = 1e9 }, `! new has only 1GB`},
		"unset clock":   {func(c *addCase) { c.h.Time = time.Unix(0, 0) }, `^no: its clock shows 1970`},
		"slow clock":    {func(c *addCase) { c.h.Ahead = -time.Hour }, `! The clock of new differs .* 1h`},
		"no systemd":    {func(c *addCase) { c.h.Systemd = false }, `^no: it has no systemd`},
		"no installer":  {func(c *addCase) { c.h.Installer, c.h.Lacks = "", []string{"runc"} }, `^no: it lacks runc`},
		"a swarm":       {func(c *addCase) { c.h.Listening = []survey.Port{{Number: 7946, Proto: "tcp"}} }, `^no: another program uses 7946/tcp`},
		"a web server":  {func(c *addCase) { c.h.Listening = []survey.Port{{Number: 80, Proto: "tcp"}} }, `join.*! Another program uses 80/tcp`},
		"subnets": {func(c *addCase) {
			c.h.Routes = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/1"), netip.MustParsePrefix("10.0.0.0/16")}
			c.c.Subnets = []Subnet{{"ingress", true, netip.MustParsePrefix("10.0.0.0/24")}, {"far", false, netip.MustParsePrefix("10.1.0.0/24")}}
		}, `! The network ingress .* to 10.0.0.0/16.*network rm ingress[^!]*$`},
		"a cloud's network": {func(c *addCase) {
			c.h.Addresses = addrs("10.0.9.11")
			c.c.Subnets = []Subnet{{"near", false, netip.MustParsePrefix("10.0.1.0/24")}, {"far", false, netip.MustParsePrefix("10.1.0.0/24")}}
		}, `! These networks may hide .*: near \(10.0.1.0/24\)\. `},
		"a pool, too late": {func(c *addCase) { c.req.AddrPools = []netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")} }, `^no: .*with its first host`},
		"unprivileged LXC": {func(c *addCase) { c.h.UserNamespace = true }, `^no: it is an unprivileged container`},
		"Docker's runc":    {func(c *addCase) { c.h.DockersRuntime = true }, `join.*! The runc of new belongs to .*containerd.io`},
		"compose projects": {func(c *addCase) { c.h.ComposeProjects = []string{"shop", "wiki"} }, `join.*! .*shop, wiki.*minictl adopt`},
		"iptables, by hand": {func(c *addCase) {
			c.runs("single", "", "voter")
			c.h.Firewall, c.h.Active = "iptables", false
		}, `^join.*! The iptables rules of new stay as they are: .*not started by systemd.* 7946/tcp`},

		"name taken":        {func(c *addCase) { c.h.Hostname = "ONE" }, `^no: the cluster has a host named one: .*--name`},
		"name in settings":  {func(c *addCase) { c.h.Config = []byte(`{"node-name":"one"}`) }, `^no: the cluster has a host named one`},
		"name of a dead":    {func(c *addCase) { c.h.Hostname, c.c.Status.Nodes[0].Status = "one", "Down" }, `minictl node rm one`},
		"renamed":           {func(c *addCase) { c.h.Hostname, c.req.Name = "one", "two" }, `^name it two`},
		"settings are null": {func(c *addCase) { c.h.Config, c.req.Name = []byte("null"), "two" }, `^no: .*daemon.json`},

		"older client":        {func(c *addCase) { c.src = client("0.9.0") }, `^no: the cluster runs minictl 1.0.0`},
		"newer client":        {func(c *addCase) { c.src = client("1.1.0") }, `join.*! .*cluster upgrade`},
		"no leader":           {func(c *addCase) { c.c.Status.Leader = "" }, `^no: the cluster has no leader`},
		"context of a worker": {func(c *addCase) { c.c.Status = status("1.0.0", "one worker") }, `^no: .* the worker one`},
		"context of a single": {func(c *addCase) { c.c.Status.State = "single" }, `^no: .*add that host first`},
		"external store":      {func(c *addCase) { c.c.Status.Store, c.c.Status.Leader = "etcd://x", "" }, `^no: managers .*--role worker`},
		"dial out in clear":   {func(c *addCase) { c.req.DialOut, c.c.Status.Encryption = true, "" }, `^no: only an encrypted cluster`},
		"join in clear":       {func(c *addCase) { c.req.Encrypt = new(false) }, `^no: the cluster is encrypted`},

		"started by hand":   {func(c *addCase) { c.runs("single", "", "voter"); c.h.Systemd = false }, `^join the cluster[^\n]*$`},
		"by hand, older":    {func(c *addCase) { c.runs("single", "", "voter"); c.h.Active, c.h.Version = false, "0.9.0" }, `^no: .*not started by systemd`},
		"only the program":  {func(c *addCase) { c.h.Program, c.h.Version = "/usr/local/bin/minictl", "1.0.0" }, `^install minictl`},
		"another exec-root": {func(c *addCase) { c.h.Config = []byte(`{"exec-root":"/run/x"}`) }, `^no: "exec-root"`},
		"old witness":       {func(c *addCase) { c.member("witness, no vote"); c.c = nil }, `^no: it is a witness`},
		"other protocol":    {func(c *addCase) { c.c.Status.Protocol = 0 }, `^no: the cluster runs minictl .*cannot join.*cluster upgrade`},
		"newer is kept":     {func(c *addCase) { c.runs("single", "", "voter"); c.src = client("0.9.0") }, `^join the cluster`},
		"daemon stopped":    {func(c *addCase) { c.runs("single", "", "voter"); c.h.Status = nil }, `^no: its daemon does not answer`},
		"member, stopped": {func(c *addCase) {
			c.member("worker")
			c.h.Status, c.c.Status.Nodes[len(c.c.Status.Nodes)-1].Status = nil, "Down"
		}, `^no: its daemon does not answer`},
		"member":           {func(c *addCase) { c.member("learner") }, `^leave it in its cluster, as a manager$`},
		"older member":     {func(c *addCase) { c.member("worker"); c.src = client("2.0.0") }, `^leave it .* worker\n! .*cluster upgrade`},
		"member, new role": {func(c *addCase) { c.member("worker"); c.req.Role = api.RoleManager }, `^no: .*minictl node promote new`},
		"member, firewall": {func(c *addCase) { c.member("voter"); c.h.Firewall, c.req.OpenFirewall = "ufw", new(true) }, `^open .*7947/udp.*leave it`},
		"another socket":   {func(c *addCase) { c.h.Config = []byte(`{"hosts":["tcp://:2376"]}`) }, `^no: .*"hosts"`},
		"second laptop":    {func(c *addCase) { c.member("voter"); c.c = nil }, `^leave it`},
		"only a worker":    {func(c *addCase) { c.member("worker"); c.c = nil }, `^no: it is a worker of a cluster`},
		"clone":            {func(c *addCase) { c.member("voter"); c.h.Status.Standing = "copy" }, `^no: its disk is a copy`},
		"another cluster":  {func(c *addCase) { c.runs("cluster", "theirs", "voter") }, `^no: it is a member of another cluster`},
		"removed":          {func(c *addCase) { c.runs("cluster", "ours", "voter") }, `^no: it was removed`},
	} {
		t.Run(name, func(t *testing.T) {
			in := addCase{h: bare(), c: &Cluster{Status: status("1.0.0", "one voter")}, src: client("1.0.0")}
			c.change(&in)

			a, err := Add(in.h, in.c, in.src, in.req)
			got := strings.Join(append([]string{strings.Join(a.Steps(in.h, in.src), "\n")}, a.Warnings...), "\n! ")
			if err != nil {
				got = "no: " + err.Error()
			}
			wantMatch(t, got, c.want)
		})
	}
}

func TestNameKeepsOtherSettings(t *testing.T) {
	h := bare()
	h.Config = []byte("\uFEFF{\"debug\": true}\r\n")
	a, err := Add(h, nil, client("1.0.0"), Request{Name: "web1"})
	if want := "{\n  \"debug\": true,\n  \"node-name\": \"web1\"\n}\n"; err != nil || string(a.Config) != want {
		t.Errorf("got %q, %v", a.Config, err)
	}
}

func TestFirewallKeepsOtherSettings(t *testing.T) {
	h := bare()
	h.Firewall = "nftables"
	h.Config = []byte(`{"open-firewall": ["8080/tcp", "80/tcp"]}`)
	a, err := Add(h, nil, client("1.0.0"), Request{Name: "web1"})
	if err != nil {
		t.Fatal(err)
	}

	const want = `{"node-name":"web1","open-firewall":["8080/tcp","80/tcp","7946/tcp","7946/udp","7947/udp","443/tcp"]}`
	if got := strings.Join(strings.Fields(string(a.Firewall.Config)), ""); got != want {
		t.Errorf("got %s", got)
	}
	if strings.Contains(string(a.Config), "7946") {
		t.Errorf("the ports are set before the user has agreed: %s", a.Config)
	}
}

func TestAdvertise(t *testing.T) {
	for _, c := range []struct {
		what, dialled, own, reached, want string
		translated                        bool
	}{
		{"a rented server", "203.0.113.7", "10.0.0.2 203.0.113.7", "203.0.113.7", "203.0.113.7", false},
		{"1:1 NAT", "203.0.113.7", "172.31.0.11", "172.31.0.11", "203.0.113.7", true},
		{"both families", "2001:db8::7 203.0.113.7", "172.31.0.11 2001:db8::7", "2001:db8::7", "203.0.113.7", true},
		{"a LAN", "192.168.1.5", "192.168.1.5", "192.168.1.5", "192.168.1.5", false},
		{"a floating address", "198.51.100.4", "203.0.113.7", "203.0.113.7", "203.0.113.7", false},
		{"a jump host", "", "10.0.0.2", "10.0.0.2", "10.0.0.2", false},
		{"a forwarded port", "127.0.0.1", "10.0.2.15", "10.0.2.15", "10.0.2.15", false},
		{"this machine", "127.0.0.1", "10.0.0.2", "127.0.0.1", "invalid IP", false},
	} {
		h := Host{Dialled: addrs(c.dialled), Reached: addrs(c.reached)[0], Facts: survey.Facts{Addresses: addrs(c.own)}}
		if got, translated := advertise(h); got.String() != c.want || translated != c.translated {
			t.Errorf("%s: got %v, %v", c.what, got, translated)
		}
	}
}

func TestSurvives(t *testing.T) {
	for nodes, want := range map[string]string{
		"a voter":                                 `everything stops`,
		"a voter,b worker":                        `If a fails.*backup.*node promote`,
		"a voter,b learner":                       `If a fails.*cluster recover.*A third manager`,
		"a voter,b learner,c learner":             `^.minictl cluster status`,
		"a voter,b voter,c witness":               `any one host`,
		"a voter,b voter,c voter,d learner":       `4 managers.*any one host`,
		"a voter,b voter,c voter,d voter,e voter": `any two hosts`,
	} {
		wantMatch(t, Survives(status("1.0.0", strings.Split(nodes, ",")...)), want)
	}

	home := status("1.0.0", "a voter", "b voter", "c voter")
	home.Nodes[2].DialOut = true
	wantMatch(t, Survives(home), `^.minictl cluster status`)
}

func TestUnheard(t *testing.T) {
	up, down := status("1.0.0", "a voter", "b learner"), status("1.0.0", "a voter", "b learner")
	down.Nodes[1].Status = "Down"

	if !Unheard(up, down) || !Unheard(status("1.0.0", "a voter"), down) {
		t.Error("a host that was up, or is new, is not waited for")
	}
	if Unheard(down, down) || Unheard(up, up) {
		t.Error("a host that was down, or is up, is waited for")
	}
}

func TestMayPass(t *testing.T) {
	before := status("1.0.0", "old voter", "gone learner")
	before.Nodes[1].Status = "Down"

	for _, c := range []struct {
		found api.Finding
		want  bool
	}{
		{api.Finding{Code: "proxy-down", Severity: api.SeverityError, Hosts: []string{"new"}}, true},
		{api.Finding{Code: "proxy-down", Severity: api.SeverityError, Hosts: []string{"old"}}, false},
		{api.Finding{Code: "gossip-port", Severity: api.SeverityError, On: "new"}, true},
		{api.Finding{Code: "firewall", Severity: api.SeverityError, On: "new", Undo: "ufw delete allow 7946/tcp"}, false},
		{api.Finding{Code: "firewall", Severity: api.SeverityError, On: "new", Cure: "minictl doctor"}, false},
		{api.Finding{Code: "tunnel-down", Severity: api.SeverityWarning, Hosts: []string{"old", "new"}}, true},
		{api.Finding{Code: "tunnel-down", Severity: api.SeverityError, Hosts: []string{"gone", "new"}}, false},
		{api.Finding{Code: "status", Severity: api.SeverityWarning, On: "new"}, false},
	} {
		if got := MayPass(before, api.DoctorReport{Findings: []api.Finding{c.found}}, "new"); got != c.want {
			t.Errorf("%+v: %v", c.found, got)
		}
	}

	for what, want := range map[string]bool{"new - old": true, "gone - new": false} {
		if got := MayPass(before, api.DoctorReport{Steps: []api.DoctorStep{{What: what, Result: api.StepSkipped}}}, "new"); got != want {
			t.Errorf("%s was skipped: %v", what, got)
		}
	}
}
