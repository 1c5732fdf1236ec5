package e2e

import (
	"flag"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var stalls = flag.Int("stalls", 20, "how often TestManyStalls and TestRecordsFollowPowerCuts stall a host")

// stallSite is three managers. The second runs a database and a worker, and the third a client that connects anew five times a second.
type stallSite struct {
	*site
	replicas string // the tasks of the database and the worker
}

// threeManagers returns a cluster whose hosts have the shop's image, and disks of their own.
func threeManagers(t *testing.T) *site {
	t.Helper()
	l := lab.New(t)
	s := &site{t: t, l: l, visitor: l.Client("visitor")}
	l.UseDisks()
	line := joinLine(t, s.add().MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	s.add().MustMinictl(line...)
	s.add().MustMinictl(line...)
	awaitAllVoting(t, l, s.hosts[0])
	return s
}

// createOn creates a service whose replica starts on one host, and is free to move.
func (s *site) createOn(h *lab.Host, name, flags string) {
	s.t.Helper()
	constraint := "node.hostname==" + h.Name()
	s.create(h, name, "--constraint "+constraint+" "+flags)
	h.MustMinictl("service", "update", "-d", "--constraint-rm", constraint, name)
}

func newStallSite(t *testing.T) stallSite {
	t.Helper()
	s := stallSite{site: threeManagers(t)}
	server, client := s.hosts[1], s.hosts[2]
	server.MustMinictl("network", "create", "-d", "overlay", "--attachable", "shop")
	s.createOn(server, "db", "--network shop --mount src=data,dst=/data")
	s.createOn(server, "worker", "--network shop")
	s.replicas = s.tasks()

	loadImages(t, client)
	client.MustMinictl("run", "-d", "--init", "--name", "client", "--network", "shop", "busybox", "sh", "-c",
		`while usleep 200000; do echo begun; (wget -qO /dev/null http://db:8000 2>&1 && echo served) & done`)
	return s
}

func (s stallSite) tasks() string {
	return s.hosts[2].MustMinictl("service", "ps", "-q", "db", "worker")
}

// awaitClient waits until the client has printed a word ten more times.
func (s stallSite) awaitClient(word string) {
	count := func() int { return strings.Count(s.hosts[2].MustMinictl("logs", "client"), word) }
	want := count() + 10
	s.l.Eventually(patient, func() error {
		if count() < want {
			return errf("the client does not say %s", word)
		}
		return nil
	})
}

func (s stallSite) wantUndisturbed() {
	s.t.Helper()
	s.awaitClient("served")
	if now := s.tasks(); now != s.replicas {
		s.t.Errorf("a replica was replaced:\n%s", s.hosts[2].MustMinictl("service", "ps", "db", "worker"))
	}
	if failures := regexp.MustCompile(`wget.*`).FindAllString(s.hosts[2].MustMinictl("logs", "client"), -1); len(failures) > 0 {
		s.t.Errorf("%d connections have failed, the first with %s", len(failures), failures[0])
	}
}

func TestStall(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newStallSite(t)
	h1, stalled, h3 := s.hosts[0], s.hosts[1], s.hosts[2]
	s.createOn(stalled, "web", "--route http://"+shopName+":8000")
	s.await(h1.Addr(), "http://"+shopName, http.StatusOK)

	h1.MustDocker("swarm", "update", "--dispatcher-heartbeat", "1h")
	stalled.Stall(func() {
		s.l.Eventually(patient, func() error { return nodeIs(h3, stalled, "Down") })
		s.await(h1.Addr(), "http://"+shopName, http.StatusOK) // a route's last replica does not wait
		s.awaitClient("begun")
	})
	s.wantUndisturbed()

	wantMatch(t, "the update", h1.MustMinictl("cluster", "update", "--failover-delay", "2s"), `replaced after 2s`)
	wantMatch(t, "info", h1.MustMinictl("info"), `Failover Delay: 2s`)
	stalled.Halt()
	awaitPrinted(s.l, h1, "service ps worker", `host[13] +Running +Running`)
	awaitPrinted(s.l, h3, "logs client", `Connection refused`)
}

// TestManyStalls depends on the machine's speed, since it uses the default failover delay.
func TestManyStalls(t *testing.T) {
	tier.Soak(t)
	s := newStallSite(t)
	for i := range *stalls {
		stalled := s.hosts[1]
		if i%4 == 3 {
			stalled = s.leader()
		}
		stalled.Stall(func() { <-time.After(time.Duration(10-i%5) * time.Second) })
		for _, h := range s.hosts {
			s.l.Eventually(patient, func() error { return nodeIs(h, stalled, "Ready") })
		}

		// TCP repeats its request less and less often. With one stall right after another, every repetition could meet one.
		s.l.Eventually(patient, func() error {
			log := s.hosts[2].MustMinictl("logs", "client")
			if open := strings.Count(log, "begun") - strings.Count(log, "served") - strings.Count(log, "wget"); open > 0 {
				return errf("%d connections still wait", open)
			}
			return nil
		})
	}

	s.wantUndisturbed()
	wantMatch(t, "the history", s.leader().MustMinictl("cluster", "status", "--history"), `No problem was recorded`)
}

func TestSlowDisks(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	for _, flush := range []time.Duration{400 * time.Millisecond, time.Second} {
		t.Run(flush.String(), func(t *testing.T) {
			t.Parallel()
			s := threeManagers(t)
			leader := s.leader()
			survivors := slices.DeleteFunc(slices.Clone(s.hosts), func(h *lab.Host) bool { return h == leader })
			for _, h := range survivors {
				h.DelayFlushes(flush)
			}

			began := time.Now()
			leader.Halt()
			awaitPrinted(s.l, survivors[0], "node ls", `(`+survivors[0].Name()+`|`+survivors[1].Name()+`) .*leader`)
			t.Logf("a new leader after %.1f s", time.Since(began).Seconds())

			survivors[0].MustMinictl("network", "create", "-d", "overlay", "shop")
			awaitStatus(s.l, survivors[0], `The disk of host\d is slow`)
		})
	}
}

// awaitStatus waits until the cluster's status matches, whatever its exit code.
func awaitStatus(l *lab.Lab, h *lab.Host, pattern string) {
	l.Eventually(patient, func() error {
		if out, errOut, _ := h.Minictl("cluster", "status"); !regexp.MustCompile(pattern).MatchString(out) {
			return errf("the status does not match %s:\n%s%s", pattern, out, errOut)
		}
		return nil
	})
}

// TestPowerCuts logs how long a route fails: from the cut until a hundred requests in a row are each answered within half a second.
func TestPowerCuts(t *testing.T) {
	tier.Soak(t)
	for _, c := range []struct {
		name, flags string
		victim      int
	}{
		{"one of three replicas", "--replicas 3", 1},
		{"the only replica", "", 1},
		{"the only replica and the leader", "", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := threeManagers(t)
			victim, entry := s.hosts[c.victim], s.hosts[2]
			if route := "--route http://" + shopName + ":8000 "; c.flags == "" {
				s.createOn(victim, "web", route)
			} else {
				s.create(victim, "web", route+c.flags)
			}
			s.await(entry.Addr(), "http://"+shopName, http.StatusOK)

			client := s.client(entry.Addr(), false)
			client.Timeout = 500 * time.Millisecond
			defer client.CloseIdleConnections()

			s.l.Unplug(victim)
			began, lastFailure := time.Now(), time.Now()
			victim.Halt()
			s.l.Eventually(patient, func() error {
				for range 100 {
					response, err := client.Get("http://" + shopName)
					if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusOK {
						lastFailure = time.Now()
						return errf("the route does not answer")
					}
				}
				return nil
			})
			t.Logf("every request is served after %.1f s", lastFailure.Sub(began).Seconds())
		})
	}
}
