package firewall

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	// legacyInterval is how often the rules of iptables-legacy are checked. The kernel does not announce their changes.
	legacyInterval = 2 * time.Second
	// legacyLockWait bounds the wait for another iptables command, in seconds.
	legacyLockWait = "--wait=2"
)

// KeepLegacyOpen restores our rules in iptables-legacy after a reload, or a start of Docker, until ctx ends.
func (f *Firewall) KeepLegacyOpen(ctx context.Context) {
	f.mu.Lock()
	wanted := len(f.openPorts) > 0 || !f.bypassesDockerUser
	f.mu.Unlock()

	for wanted && wait.Sleep(ctx, legacyInterval) {
		if len(legacyPrograms()) > 0 {
			_ = f.reopenLegacy() // Repair meets the same error, and logs it less often
		}
	}
}

func (f *Firewall) reopenLegacy() error {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.held { // the daemon is starting, and the spec may be incomplete
		return nil
	}
	dockerErr := passLegacyDocker(slices.Sorted(maps.Keys(f.spec.bridges)), f.bypassesDockerUser)

	o, err := f.opening(f.spec.bridges)
	if err == nil && o.wanted() {
		err = openLegacy(o)
	}
	return errors.Join(dockerErr, err)
}

// legacyPrograms returns the paths of iptables-legacy and ip6tables-legacy, each only if it is installed and its filter
// table is loaded. Running the program would otherwise load the table.
func legacyPrograms() (programs []string) {
	for _, family := range []string{"ip", "ip6"} {
		tables, _ := os.ReadFile("/proc/thread-self/net/" + family + "_tables_names") // missing without the kernel module
		if !slices.Contains(strings.Fields(string(tables)), "filter") {
			continue
		}
		if path, err := exec.LookPath(family + "tables-legacy"); err == nil {
			programs = append(programs, path)
		}
	}
	return programs
}

// openLegacy makes the filter tables of iptables-legacy accept the ports and bridges in o, with one transaction for
// each table. An empty o removes our rules.
func openLegacy(o opening) error {
	return changeLegacy(func(listing string) ([]string, error) { return planLegacy(listing, o), nil })
}

// changeLegacy passes the listing of each filter table to plan, and runs the resulting commands in one transaction.
func changeLegacy(plan func(listing string) (commands []string, err error)) error {
	var errs []error
	for _, program := range legacyPrograms() {
		var commands []string
		listing, err := runIptables(program, "", "--list-rules")
		if err == nil {
			commands, err = plan(listing)
		}
		if err == nil && len(commands) > 0 {
			_, err = runIptables(program+"-restore", "*filter\n"+strings.Join(commands, "\n")+"\nCOMMIT\n", "--noflush")
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func runIptables(program, input, option string) (string, error) {
	cmd := exec.Command(program, legacyLockWait, option)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(string(out)))
	}
	return string(out), nil
}

// planLegacy returns the commands for iptables-restore that apply an opening to the output of iptables --list-rules.
func planLegacy(listing string, o opening) []string {
	var input []string
	for _, p := range o.ports {
		input = append(input, fmt.Sprintf("-p %[1]s -m %[1]s --dport %d -j ACCEPT", p.Proto, p.Number))
	}
	forward := legacyPassRules(o.bridges, o.foreignBridges)

	t := parseLegacy(listing)
	return slices.Concat(t.plan("INPUT", openInputChain, input, o), t.plan("FORWARD", openForwardChain, forward, o))
}

// legacyPassRules is passRules for iptables-legacy.
func legacyPassRules(bridges, others []string) (rules []string) {
	for _, name := range bridges {
		rules = append(rules, "-o "+name+" -j ACCEPT")
	}
	for _, name := range others {
		rules = append(rules, "-o "+name+" -j RETURN")
	}
	for _, name := range bridges {
		rules = append(rules, "-i "+name+" -j ACCEPT")
	}
	return rules
}

// legacyTable is a filter table, by chain.
type legacyTable struct {
	policies map[string]string
	rules    map[string][]string // without "-A CHAIN"
}

// parseLegacy parses the output of iptables --list-rules.
func parseLegacy(listing string) legacyTable {
	t := legacyTable{policies: map[string]string{}, rules: map[string][]string{}}
	for line := range strings.Lines(listing) {
		command, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		chain, rest, _ := strings.Cut(rest, " ")
		switch command {
		case "-P":
			t.policies[chain] = rest
			t.rules[chain] = nil
		case "-N":
			t.rules[chain] = nil
		case "-A":
			t.rules[chain] = append(t.rules[chain], rest)
		}
	}
	return t
}

// plan returns the commands for one of our chains, and for the jump to it. base is the built-in chain, ours is our
// chain's name, and want is its rules. planJumps puts the jump just before the rules that deny by default.
func (t legacyTable) plan(base, ours string, want []string, o opening) []string {
	chains := map[string]foreignChain{}
	for name, rules := range t.rules {
		chain := foreignChain{hooked: name == base, policyDrops: t.policies[name] == "DROP"}
		for _, rule := range rules {
			chain.rules = append(chain.rules, t.classify(rule, ours, o.uplinks))
		}
		chains[name] = chain
	}
	jumps, needed := planJumps(chains, o)
	return t.commands(ours, want, jumps, needed)
}

// commands returns the changes of one of our chains, and of the jumps to it. The chain is removed unless it is needed.
func (t legacyTable) commands(ours string, want []string, jumps map[string]jumpPlan, needed bool) (commands []string) {
	have, exists := t.rules[ours]
	if needed && (!exists || !slices.Equal(want, have)) {
		commands = append(commands, ":"+ours+" - [0:0]") // creates or flushes it
		for _, rule := range want {
			commands = append(commands, "-A "+ours+" "+rule)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(jumps)) {
		commands = append(commands, legacyJump(name, ours, jumps[name])...)
	}
	if exists && !needed {
		commands = append(commands, "-F "+ours, "-X "+ours)
	}
	return commands
}

// legacyJump returns the commands for a jumpPlan. Jumps are deleted by their text, since rule numbers may have changed.
// If that deletes the wrong one of two identical jumps, the next check moves the remaining jump.
func legacyJump(chain, ours string, p jumpPlan) (commands []string) {
	number := p.before + 1 // iptables numbers rules from 1
	for _, i := range p.remove {
		commands = append(commands, "-D "+chain+" -j "+ours)
		if i < p.before {
			number--
		}
	}
	if p.insert {
		commands = append(commands, fmt.Sprintf("-I %s %d -j %s", chain, number, ours))
	}
	return commands
}

// classify describes a rule for planJumps. ours is the name of our chain.
func (t legacyTable) classify(rule, ours string, uplinkNames [2]string) foreignRule {
	out := foreignRule{target: rule[strings.LastIndexByte(rule, ' ')+1:]} // a jump to a chain has no options
	switch target := generalTarget(rule, uplinkNames); {
	case rule == "-j "+ours:
		out.kind = ourJump
	case isLogTarget(target):
		out.kind = logRule
	case !t.denies(target, uplinkNames, map[string]bool{}):
		out.kind = specificRule
	case slices.Contains(strings.Fields(rule), "-p"):
		out.kind = denyProtocolRule
	default:
		out.kind = denyAllRule
	}
	return out
}

// denies reports whether a target drops a new connection from any client to any port.
func (t legacyTable) denies(target string, uplinkNames [2]string, visited map[string]bool) bool {
	if target == "DROP" || target == "REJECT" {
		return true
	}
	if visited[target] {
		return false
	}
	visited[target] = true

	for _, rule := range t.rules[target] {
		next := generalTarget(rule, uplinkNames)
		// Any RETURN rule counts as matching, whatever its conditions. A rate-limiting chain returns the packets within
		// the limit and drops only the rest, which is not a default denial.
		if next == "ACCEPT" || strings.HasSuffix(rule, "-j RETURN") {
			return false
		}
		if t.denies(next, uplinkNames, visited) {
			return true
		}
	}
	return false
}

// generalRule matches a rule that names no address and no port. Its groups are the input interface and the target.
const generalRule = `^(?:-i (\S+) |! -i lo )?(?:-p (?:tcp|udp) |-m \w+ |--(?:ct)?state \S*NEW\S* |--limit(?:-burst)? \S+ |` +
	`--comment (?:"(?:[^"\\]|\\.)*"|[^"\s]+) )*-[jg] (\S+)`

var generalRulePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(generalRule) })

// generalTarget returns the target of a rule that applies to new connections from any client to any port, and otherwise
// "". The rule may name an input interface only if that is one of uplinkNames, the interfaces of the default routes.
func generalTarget(rule string, uplinkNames [2]string) string {
	groups := generalRulePattern().FindStringSubmatch(rule)
	if groups == nil {
		return ""
	}
	if in := groups[1]; in != "" && !slices.Contains(uplinkNames[:], in) {
		return ""
	}
	return groups[2]
}
