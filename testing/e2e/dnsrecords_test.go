package e2e

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/bind"
	"github.com/minictl/minictl/testing/certs"
	"github.com/minictl/minictl/testing/cloudflare"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/pebble"
	"github.com/minictl/minictl/testing/tier"
)

// zone is example.com at a BIND, whose records a site's cluster keeps.
type zone struct {
	*site
	*bind.Servers
}

func (s *site) startZone(records string) zone {
	ns := bind.Start(s.t, s.l, map[string]string{"example.com": records})
	s.l.Forward(netip.AddrPortFrom(ns.Secondary.Addr(), 53))
	return zone{s, ns}
}

const addZone = "cluster update --dns-add example.com,provider=rfc2136,server=ns1.test,secret=dns-key"

func (z zone) add(h *lab.Host, options string) string {
	z.site.t.Helper()
	h.MustMinictl("secret", "create", "dns-key", z.KeyFile)
	return z.typed(h, addZone+options)
}

func addrsOfHosts(hosts ...*lab.Host) (addrs []netip.Addr) {
	for _, h := range hosts {
		addrs = append(addrs, h.Addr())
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}

// has returns an error unless the secondary name server gives a name exactly these addresses.
func (z zone) has(name string, want []netip.Addr) error {
	got, err := bind.Addresses(z.Secondary, name)
	if err == nil && !slices.Equal(got, want) {
		err = errf("%s has the addresses %v, want %v", name, got, want)
	}
	return err
}

func (z zone) awaitHosts(hosts ...*lab.Host) {
	z.site.t.Helper()
	z.l.Eventually(3*time.Minute, func() error { return z.has(shopName, addrsOfHosts(hosts...)) })
}

// TestDNSRecords has the cluster create a name before it orders the certificate, and take a worker out that leaves.
func TestDNSRecords(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	s := &site{t: t, l: l, visitor: l.Client("visitor")}
	manager, worker := s.add(), s.add()
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinServingWorker(t, manager, worker)

	const elsewhere = "198.51.100.9"
	z := s.startZone("old A " + elsewhere + "\nmail A " + worker.Addr().String() + "\n*.apps A " + manager.Addr().String())
	s.ca = pebble.StartWithResolver(t, l, ninetyDays, netip.AddrPortFrom(z.Secondary.Addr(), 53))
	s.roots = s.ca.Roots()
	s.useCA(manager)

	manager.MustMinictl("secret", "create", "wrong-key", z.WrongKeyFile)
	fails(t, manager, 1, `.*BADSIG.*check that secret wrong-key holds`, strings.Fields(strings.Replace(addZone, "dns-key", "wrong-key", 1))...)
	wantMatch(t, "--dns-add", z.add(manager, ",ttl=1s"), `(?s)TTL of 1s.*host1 +`+manager.Addr().String()+` +detected\n +host2 +`+worker.Addr().String())
	fails(t, manager, 1, `.*in use for the DNS records of example.com`, "secret", "rm", "dns-key")

	out := s.create(manager, "web", "--route "+shopName+":8000 --route http://old.example.com:8000 --route http://a.apps.example.com:8000 "+
		"--constraint node.role==manager")
	wantMatch(t, "service create", out, `(?s)shop.example.com +answers on 2 hosts.*DNS of old.example.com: it points to `+elsewhere)
	z.awaitHosts(manager, worker)
	l.Eventually(patient, func() error { return z.has("a.apps.example.com", addrsOfHosts(manager, worker)) })
	s.must(z.has("b.apps.example.com", addrsOfHosts(manager)))
	s.wantOrders("for a new name", 1)
	awaitPrinted(l, manager, "cluster status", `(?s)old.example.com.*points.*follow the hosts.*host2 \(`)

	worker.MustMinictl("cluster", "leave")
	s.must(z.has(shopName, addrsOfHosts(manager)))
	s.must(z.has("mail.example.com", addrsOfHosts(worker)))
	s.must(z.has("old.example.com", []netip.Addr{netip.MustParseAddr(elsewhere)}))
}

// TestRecordsFollowPowerCuts logs how long a dead host stays in DNS, also the leader.
func TestRecordsFollowPowerCuts(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := threeManagers(t)
	z := s.startZone("")
	z.add(s.hosts[0], "")
	s.create(s.hosts[0], "web", "--replicas 3 --route http://"+shopName+":8000 --route http://other.test:8000")
	z.awaitHosts(s.hosts...)

	serial := z.Serial("example.com")
	for i := range *stalls {
		h := s.hosts[i%len(s.hosts)]
		h.Stall(func() { <-time.After(10 * time.Second) })
		for _, witness := range s.hosts {
			awaitPrinted(s.l, witness, "node ls --format {{.Status}}", `^(Ready\n){3}$`)
		}
	}
	if changes := z.Serial("example.com") - serial; changes != 0 {
		t.Errorf("%d stalls have changed the zone %d times", *stalls, changes)
	}

	for _, isLeader := range []bool{false, true} {
		leader := s.leader()
		victim := s.hosts[slices.IndexFunc(s.hosts, func(h *lab.Host) bool { return (h == leader) == isLeader })]
		others := slices.DeleteFunc(slices.Clone(s.hosts), func(h *lab.Host) bool { return h == victim })

		began := time.Now()
		victim.Halt()
		z.awaitHosts(others...)
		t.Logf("%s (leader: %t) has left DNS %s after its power cut", victim.Name(), isLeader, time.Since(began).Round(100*time.Millisecond))
		awaitPrinted(s.l, others[0], "cluster status",
			`(?s)If the DNS records of other.test lead to it, remove A `+victim.Addr().String()+`.*`+victim.Name()+` is left out: it is down`)

		victim.Boot()
		victim.Daemon()
		awaitPrinted(s.l, others[0], "cluster status", victim.Name()+` is left out: it returns once`)
		z.awaitHosts(s.hosts...)
	}
}

// TestRebootsLoseNoVisitor has a visitor use each address that a caching resolver gives, without falling back to another.
func TestRebootsLoseNoVisitor(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	r := newRebootLab(t, 3)
	line := joinLine(t, r.hosts[0].MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	r.hosts[1].MustMinictl(line...)
	r.hosts[2].MustMinictl(line...)
	awaitAllVoting(t, r.l, r.hosts[0])
	r.create(r.hosts[0], "web", "--replicas 3 --route http://"+shopName+":8000")
	r.want(t, 0, `visitors who are sent to host2 .* remove A `+r.hosts[1].Addr().String(), "node", "reboot", "--all", "--dry-run")

	z := r.startZone("")
	z.add(r.hosts[0], ",ttl=5s")
	z.awaitHosts(r.hosts...)
	stop := r.visitEveryAddress(z.StartResolver(r.l, shopName))

	p := r.begin("node reboot --all")
	for range r.hosts {
		var next *lab.Host
		r.l.Eventually(3*patient, func() error {
			for _, next = range r.hosts {
				if _, err := os.Stat(next.Path(rebootRequest)); err == nil {
					return nil
				}
			}
			return errf("no host is told to reboot")
		})
		r.shutDown(next)
		r.boot(next)
	}
	r.wantEnd(p, 0, `leaves DNS first, and waits 10s.*Taking host\d out of DNS.*Done`)
	z.awaitHosts(r.hosts...)
	stop()
}

func (s *site) visitEveryAddress(resolver *lab.Host) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var visitor sync.WaitGroup
	s.t.Cleanup(visitor.Wait)

	visits := 0
	visitor.Go(func() {
		for range wait.Every(ctx, 100*time.Millisecond) {
			addrs, err := bind.Addresses(resolver, shopName)
			if err != nil || len(addrs) == 0 {
				s.t.Errorf("the resolver gives %v, %v", addrs, err)
				return
			}
			for _, addr := range addrs {
				visits++
				if a, err := s.get(addr, "http://"+shopName); err != nil || a.StatusCode != http.StatusOK {
					s.t.Errorf("a visit at %s: %.200s, %v", time.Now().Format(time.TimeOnly), a.text, err)
				}
			}
		}
	})
	return func() {
		cancel()
		visitor.Wait()
		s.t.Logf("%d visits", visits)
	}
}

// TestRestoredClusterAsksForTheNames keeps a proxied name at an imitation of Cloudflare, and restores the cluster on another server.
func TestRestoredClusterAsksForTheNames(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	s := &site{t: t, l: l, visitor: l.Client("visitor")}
	provider := &cloudflare.API{Zone: "example.com", Token: "the-api-token"}
	root := s.serveCloudflare(provider)

	rent := func(name string) *lab.Host {
		h := l.PublicHost(name)
		h.MustRun("mount", "--bind", root, "/etc/ssl/certs/ca-certificates.crt")
		h.Daemon()
		h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "shop.tar"))
		return h
	}
	wantProxied := func(hosts ...*lab.Host) {
		t.Helper()
		isDirect := func(r cloudflare.Record) bool { return !r.Proxied }
		if got := provider.Addresses(shopName); !slices.Equal(got, addrsOfHosts(hosts...)) || slices.ContainsFunc(provider.Records(shopName), isDirect) {
			t.Fatalf("the records are %+v, want proxied ones for %v", provider.Records(shopName), addrsOfHosts(hosts...))
		}
	}

	old, worker, spare := rent("host1"), rent("host2"), rent("spare")
	old.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinServingWorker(t, old, worker)
	s.create(old, "web", "--route http://"+shopName+":8000")
	provider.Add(cloudflare.Record{Name: shopName, Type: "A", Content: old.Addr().String(), TTL: 1, Proxied: true})

	folder := newAppFolder(t, "files")
	folder.write("token.txt", provider.Token+"\n")
	folder.run(old, 0, "minictl secret create dns-token token.txt")
	t.Log(s.typed(old, "cluster update --dns-add example.com,provider=cloudflare,secret=dns-token"))
	wantProxied(old, worker)

	file := filepath.Join(folder.dir, "cluster.age")
	if _, errOut, code := phrase(t, old, "correct horse", "cluster", "backup", file); code != 0 {
		t.Fatal(errOut)
	}
	out, errOut, _ := phrase(t, spare, "correct horse", "cluster", "restore", "--advertise-addr", "eth0", file)
	wantMatch(t, "cluster restore", out+errOut, `(?s)still lead to the cluster that was backed up.*--dns-take-over`)
	s.await(spare.Addr(), "http://"+shopName, http.StatusOK)
	awaitPrinted(l, spare, "cluster status", `--dns-take-over`)
	wantProxied(old, worker)

	t.Log(s.typed(spare, "cluster update --dns-take-over"))
	wantProxied(spare)
	l.Eventually(3*time.Minute, func() error {
		if out, _, _ := old.Minictl("cluster", "status"); !strings.Contains(out, "it points to "+spare.Addr().String()) {
			return errf("the original cluster says:\n%s", out)
		}
		return nil
	})
	wantProxied(spare)
}

// serveCloudflare serves the API under its name in the lab, and returns the file with the root of its certificate.
func (s *site) serveCloudflare(provider *cloudflare.API) (rootFile string) {
	dir := s.t.TempDir()
	s.must(certs.WriteNamed(dir, cloudflare.Host))
	machine := s.l.Client("provider")
	s.l.Name(cloudflare.Host, machine.Addr())

	var listener net.Listener
	s.must(machine.Do(func() (err error) {
		listener, err = net.Listen("tcp4", ":443")
		return err
	}))
	server := &http.Server{Handler: provider}
	go func() { _ = server.ServeTLS(listener, filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")) }()
	s.t.Cleanup(func() { server.Close() })
	return filepath.Join(dir, "ca.pem")
}
