package balance

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/testing/need"
	"github.com/minictl/minictl/testing/seeds"
)

var update = flag.Bool("update", false, "write the golden files anew")

var (
	elements = regexp.MustCompile(`(?s)elements = \{(.*?)\}`)
	counter  = regexp.MustCompile(`(counter \w+ \{)[^}]*\}`) // each version of nft has its own form without state
	stamped  = regexp.MustCompile(`comment "[^"]*"`)
)

// listing is the kernel's own view of the rules in a sandbox. Sets are hashes, so their elements come in any order.
func listing(t testing.TB, path string) string {
	t.Helper()
	out := netdrivertest.MustRun(t, path, "nft --stateless list ruleset")
	out = strings.NewReplacer("output priority dstnat + 1", "output priority -99", "output priority dstnat", "output priority -100",
		"input priority srcnat", "input priority 100").Replace(out) // nft 1.1
	out = stamped.ReplaceAllString(counter.ReplaceAllString(out, "$1 }"), "comment STAMP")
	return elements.ReplaceAllStringFunc(out, func(s string) string {
		list := strings.Split(elements.FindStringSubmatch(s)[1], ",")
		for i := range list {
			list[i] = strings.TrimSpace(list[i])
		}
		slices.Sort(list)
		return "elements = { " + strings.Join(list, ", ") + " }"
	})
}

// chains are the parts of a listing, sorted: the kernel lists them in the order in which they were made.
func chains(listing string) []string {
	list := strings.Split(listing, "\n\n")
	for i := range list {
		list[i] = strings.Trim(list[i], "\n}")
	}
	slices.Sort(list)
	return list
}

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name+".nft")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(chains(got), "\n"), strings.Join(chains(string(want)), "\n"); got != want {
		t.Errorf("%s differs from the kernel's listing; go test -update writes it anew:\n%s", path, got)
	}
}

// parseServices reads "10.0.0.9: 10.0.0.2 10.0.0.3", a line an address.
func parseServices(lines ...string) Services {
	w := Services{}
	for _, line := range lines {
		a, backends, _ := strings.Cut(line, ": ")
		var list []netip.Addr
		for _, b := range strings.Fields(backends) {
			list = append(list, netip.MustParseAddr(b))
		}
		w[netip.MustParseAddr(a)] = list
	}
	return w
}

func newBalancer(t testing.TB) *Balancer {
	t.Helper()
	b := New()
	t.Cleanup(b.Close)
	return b
}

func set(t testing.TB, b *Balancer, path string, w Services) {
	t.Helper()
	if err := errors.Join(b.Set(t.Context(), path, Spec{Services: w}), b.Flush(path)); err != nil {
		t.Fatal(err)
	}
}

func states() []Services {
	return []Services{
		parseServices("10.0.0.9: 10.0.0.2 10.0.0.3", "10.0.0.10: 10.0.0.4", "fd00::9: fd00::2 fd00::3"),
		parseServices("10.0.0.9: 10.0.0.2 10.0.0.3 10.0.0.5", "10.0.0.10: 10.0.0.4"),
		parseServices("10.0.0.9: 10.0.0.3"), parseServices("fd00::a: fd00::2"), parseServices("10.0.0.9: ", "fd00::9: "), parseServices(),
	}
}

func TestListing(t *testing.T) {
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "c1")
	b := newBalancer(t)
	set(t, b, s.Path, nil)
	if got := listing(t, s.Path); got != "" {
		t.Errorf("without services:\n%s", got)
	}

	for range 2 {
		set(t, b, s.Path, states()[0])
		golden(t, "services", listing(t, s.Path))
	}

	set(t, b, s.Path, nil)
	golden(t, "none", listing(t, s.Path)) // until nobody needs it
	if _, err := b.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := listing(t, s.Path); got != "" {
		t.Errorf("left behind:\n%s", got)
	}

	set(t, b, s.Path, states()[0])
	golden(t, "services", listing(t, s.Path))
}

// A new address without backends gets no transaction of its own, and is not forgotten.
func TestRefusalWaits(t *testing.T) {
	const old, fresh = "10.0.0.9: 10.0.0.2", "10.0.0.10: "

	for name, then := range map[string]func(b *Balancer, path string) error{
		"Flush": (*Balancer).Flush,
		"change": func(b *Balancer, path string) error {
			return b.Set(t.Context(), path, Spec{Services: parseServices(old+" 10.0.0.3", fresh)})
		},
		"Repair": func(b *Balancer, _ string) error {
			n, err := b.Repair(t.Context())
			if n > 0 {
				return errors.New("it blames the container")
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, b := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "c1"), newBalancer(t)
			set(t, b, s.Path, parseServices(old))
			before := listing(t, s.Path)

			if err := b.Set(t.Context(), s.Path, Spec{Services: parseServices(old, fresh)}); err != nil || listing(t, s.Path) != before {
				t.Fatalf("after Set: %v\n%s", err, listing(t, s.Path))
			}
			if err := then(b, s.Path); err != nil || !strings.Contains(listing(t, s.Path), "reject with tcp reset") {
				t.Errorf("afterwards: %v\n%s", err, listing(t, s.Path))
			}
		})
	}
}

// The table matches the spec, whatever it held before and whichever daemon wrote it.
func TestAnyStateFollowsAnyOther(t *testing.T) {
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "c1")
	b := newBalancer(t)
	all := states()
	want := make([]string, len(all))
	for i, w := range all {
		other := newBalancer(t)
		netdrivertest.MustRun(t, s.Path, "nft flush ruleset")
		set(t, other, s.Path, all[0]) // for its hooks
		set(t, other, s.Path, w)
		want[i] = leads(t, s.Path)
		other.Forget(s.Path)
	}

	if err := b.Adopt(t.Context(), s.Path); err != nil {
		t.Fatal(err)
	}

	random := rand.New(rand.NewPCG(seeds.First(t), 0))
	for range 40 {
		i := random.IntN(len(all))
		switch random.IntN(6) {
		case 0:
			b.Forget(s.Path)
			if err := b.Adopt(t.Context(), s.Path); err != nil {
				t.Fatal(err)
			}
		case 1:
			if listing(t, s.Path) == "" {
				break // an earlier repair removed the unused table
			}
			netdrivertest.MustRun(t, s.Path, "nft flush chain inet "+tableName+" output")
			if n, err := b.Repair(t.Context()); err != nil || n > 1 {
				t.Fatal(n, err)
			}
			b.Forget(s.Path)
			if err := b.Adopt(t.Context(), s.Path); err != nil {
				t.Fatal(err)
			}
		}

		set(t, b, s.Path, all[i])
		if got := leads(t, s.Path); got != want[i] {
			t.Fatalf("state %d:\n%s\nnot\n%s", i, got, want[i])
		}
	}
}

// leads returns the table's translations. It ignores an empty table, which stays while the sandbox has connections.
func leads(t *testing.T, path string) string {
	t.Helper()
	text := listing(t, path)
	if !strings.Contains(text, "elements") {
		return ""
	}
	return strings.Join(chains(text), "\n")
}

// What a program in the container does to the table is made good; its own rules are its own.
func TestRepair(t *testing.T) {
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "c1")
	b := newBalancer(t)
	set(t, b, s.Path, states()[0])
	repair := func(want int) {
		t.Helper()
		if n, err := b.Repair(t.Context()); err != nil || n != want {
			t.Errorf("repaired %d, %v; want %d", n, err, want)
		}
	}
	repair(0)

	for _, harm := range []string{
		"nft flush ruleset", "nft delete table inet " + tableName, "nft flush chain inet " + tableName + " output",
		"nft flush chain inet " + tableName + " to_10.0.0.9", "nft flush map inet " + tableName + " services4",
		"nft add chain inet " + tableName + " more",
	} {
		netdrivertest.MustRun(t, s.Path, harm)
		repair(1)
		golden(t, "services", listing(t, s.Path))
		repair(0)
	}

	netdrivertest.MustRun(t, s.Path, "nft add table ip own")
	repair(0)
	if got := listing(t, s.Path); !strings.Contains(got, "table ip own") {
		t.Errorf("another's table is gone:\n%s", got)
	}
}

// The next daemon rewrites a table only if the services or the ruleset have changed meanwhile.
func TestAdopt(t *testing.T) {
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "c1")
	k, err := dial(s.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer k.close()

	restart := func(w Services, transactions uint32) *Balancer {
		t.Helper()
		before, err := k.conn.Generation()
		b := newBalancer(t)
		if err := errors.Join(err, b.Adopt(t.Context(), s.Path), b.Set(t.Context(), s.Path, Spec{Services: w})); err != nil {
			t.Fatal(err)
		}
		if n, err := b.Repair(t.Context()); n != 0 || err != nil {
			t.Errorf("%d repairs: %v", n, err)
		}
		if after, err := k.conn.Generation(); err != nil || after-before != transactions {
			t.Errorf("%d transactions, not %d: %v", after-before, transactions, err)
		}
		return b
	}

	all := states()
	restart(all[0], 1)
	set(t, restart(all[0], 0), s.Path, all[1])
	restart(all[1], 0)
	restart(all[0], 1)

	netdrivertest.MustRun(t, s.Path, "nft flush chain inet "+tableName+" to_10.0.0.9")
	restart(all[0], 1)
	golden(t, "services", listing(t, s.Path))
}

func TestNoSuchSandbox(t *testing.T) {
	need.Root(t)
	b := newBalancer(t)
	path := filepath.Join(t.TempDir(), "c1")
	if err := b.Set(t.Context(), path, Spec{Services: states()[0]}); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), path) {
		t.Errorf("set: %v", err)
	}
	if err := b.Adopt(t.Context(), path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("adopt: %v", err)
	}
	b.Forget(path)
	if err := b.Set(t.Context(), path, Spec{Services: nil}); err != nil {
		t.Errorf("nothing, nowhere: %v", err)
	}
}

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		have, want Services
		steps      string
	}{
		{nil, nil, ""},
		{nil, parseServices("10.0.0.9: 10.0.0.2"), "10.0.0.9 [10.0.0.2] true;"},
		{parseServices("10.0.0.9: 10.0.0.2"), parseServices("10.0.0.9: 10.0.0.2"), ""},
		{parseServices("10.0.0.9: 10.0.0.2"), parseServices("10.0.0.9: 10.0.0.3", "10.0.0.8: 10.0.0.2"), "10.0.0.8 [10.0.0.2] true;10.0.0.9 [10.0.0.3] false;"},
		{parseServices("10.0.0.9: 10.0.0.2", "10.0.0.8: 10.0.0.2"), parseServices("10.0.0.8: ", "10.0.0.7: 10.0.0.2"), "10.0.0.9 [] false;10.0.0.7 [10.0.0.2] true;10.0.0.8 [] false;"},
	} {
		var got strings.Builder
		for _, s := range plan(c.have, c.want) {
			fmt.Fprintf(&got, "%v %v %v;", s.address, s.backends, s.fresh)
		}
		if got.String() != c.steps {
			t.Errorf("%v to %v: %s, want %s", c.have, c.want, &got, c.steps)
		}
	}
}

// Of more backends than a rule can have, every one is used by some sandbox.
func TestTurned(t *testing.T) {
	var all []netip.Addr
	for a := netip.MustParseAddr("10.0.0.1"); len(all) < maxBackends+50; a = a.Next() {
		all = append(all, a)
	}

	used := map[netip.Addr]bool{}
	for i := range 200 {
		got := rotated(all, fmt.Sprint("sandbox", i))
		if len(got) != maxBackends {
			t.Fatalf("%d backends", len(got))
		}
		for _, a := range got {
			used[a] = true
		}
	}

	if len(used) != len(all) {
		t.Errorf("%d of %d are used", len(used), len(all))
	}
}

// One change in each of 100 sandboxes that have 50 services of 10, as many at once as the engine makes.
func BenchmarkChange(b *testing.B) {
	dir := netdrivertest.Dir(b)
	balancer := newBalancer(b)
	w := Services{}
	var backends []netip.Addr
	for i := range 10 {
		backends = append(backends, netip.AddrFrom4([4]byte{10, 0, 1, byte(i)}))
	}

	for i := range 50 {
		w[netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})] = backends
	}

	var paths []string
	for i := range 100 {
		s := netdrivertest.NewSandbox(b, dir, fmt.Sprint("c", i))
		set(b, balancer, s.Path, w)
		paths = append(paths, s.Path)
	}

	a := netip.AddrFrom4([4]byte{10, 0, 0, 7})
	began := processor(b)
	for i := 0; b.Loop(); i++ {
		w[a] = backends[:8+i%2]
		var g errgroup.Group
		g.SetLimit(8)
		for _, path := range paths {
			g.Go(func() error { return balancer.Set(b.Context(), path, Spec{Services: w}) })
		}
		if err := g.Wait(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64((processor(b)-began).Microseconds())/1000/float64(b.N), "cpu-ms/op")
}

// processor is how long this process has had one, its time in the kernel included.
func processor(t testing.TB) time.Duration {
	t.Helper()
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
