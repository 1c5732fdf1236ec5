package dial

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/docker"
	"github.com/docker/cli/cli/context/store"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

type hostState int

const (
	healthy      hostState = iota
	dead                   // ssh gets no answer
	slow                   // the login takes ten seconds
	cutOff                 // slow, and the others do not hear it
	prompting              // the user takes ten seconds for a password
	hung                   // the daemon never answers
	foreign                // in another cluster
	demoted                // a worker
	witness                // takes no commands
	denying                // refuses the key
	diesOnChange           // after it has received the change
)

// fakeCluster has the managers h1 to h3, and a context for h1 that knows them.
type fakeCluster struct {
	t *testing.T

	mu         sync.Mutex
	states     map[string]hostState
	removed    string // is not among the nodes
	leaderless bool
	changes    []string // the hosts that have received one
	warnings   []string
}

func inFakeCluster(t *testing.T, test func(*testing.T, *fakeCluster)) {
	t.Helper()
	config.SetDir(t.TempDir())

	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{t: t, states: map[string]hostState{"h1": healthy, "h2": healthy, "h3": healthy}}
		c.pointContextAt("h1")
		c.wantChange(true, "h1", 0)
		test(t, c)
	})
}

// pointContextAt keeps the metadata, as docker context update does.
func (c *fakeCluster) pointContextAt(host string) {
	previous, _ := Contexts().GetMetadata("shop")
	endpoints := map[string]any{docker.DockerEndpoint: docker.EndpointMeta{Host: "ssh://" + host}}
	if err := Contexts().CreateOrUpdate(store.Metadata{Name: "shop", Metadata: previous.Metadata, Endpoints: endpoints}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *fakeCluster) set(host string, state hostState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.states[host] = state
}

func (c *fakeCluster) state(host string) hostState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.states[host]
}

type fakeSSH struct {
	pipeEnd
	prompts bool
}

func (s *fakeSSH) hasPrompted() bool { return s.prompts }

func (c *fakeCluster) logIn(host string) halfCloser {
	near, far := net.Pipe()
	c.t.Cleanup(func() { near.Close() })
	state := c.state(host)

	go func() {
		defer far.Close()
		delays := map[hostState]time.Duration{dead: 30 * time.Second, slow: 10 * time.Second, cutOff: 10 * time.Second, prompting: 10 * time.Second}
		select {
		case <-time.After(delays[state]):
		case <-c.t.Context().Done():
		}
		if state == dead {
			return
		}

		_ = Serve(context.Background(), far, far, func(context.Context) (net.Conn, error) {
			client, daemon := net.Pipe()
			go c.answer(host, daemon, far)
			return client, nil
		}, error.Error)
	}()
	return &fakeSSH{pipeEnd: pipeEnd{Conn: near}, prompts: state == prompting}
}

func (c *fakeCluster) answer(host string, conn, login net.Conn) {
	context.AfterFunc(c.t.Context(), func() { conn.Close() })
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil || c.state(host) == hung {
		return
	}
	defer conn.Close()

	body := c.handle(host, req.URL.Path)
	if req.Method == http.MethodPost && c.state(host) == diesOnChange {
		c.set(host, dead)
		login.Close()
		return
	}
	fmt.Fprintf(conn, "HTTP/1.0 200 OK\r\nApi-Version: 1.51\r\n\r\n%s", body)
}

func (c *fakeCluster) handle(host, path string) (body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var nodes []swarm.Node
	var status api.ClusterStatus
	for name, state := range c.states {
		if name == c.removed {
			continue
		}
		n := swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name}}
		n.Spec.Labels = map[string]string{api.LabelSSH: "ssh://" + name}
		if state != demoted {
			n.Spec.Role = swarm.NodeRoleManager
		}
		n.ManagerStatus = &swarm.ManagerStatus{Leader: name == "h3" && !c.leaderless}
		if state != dead && state != cutOff {
			n.Status.State = swarm.NodeStateReady
		}
		nodes = append(nodes, n)
		status.Nodes = append(status.Nodes, api.ClusterNodeStatus{ID: name, Witness: state == witness})
	}

	info := swarm.Info{NodeID: host, LocalNodeState: swarm.LocalNodeStateActive, ControlAvailable: true, Cluster: &swarm.ClusterInfo{ID: "ours"}}
	switch c.states[host] {
	case foreign:
		info.Cluster.ID = "theirs"
	case demoted:
		info.ControlAvailable, info.Cluster = false, nil
	}

	switch path {
	case "/_ping":
	case "/info":
		body, _ = json.Marshal(map[string]swarm.Info{"Swarm": info})
	case "/nodes":
		body, _ = json.Marshal(nodes)
	case "/cluster/status":
		body, _ = json.Marshal(status)
	default:
		c.changes = append(c.changes, host)
	}
	return body
}

// command returns the target of a new command, and a function that sends a change to it.
func (c *fakeCluster) command(anyManager bool) (Target, func() error) {
	c.changes, c.warnings = nil, nil
	o := &Options{AnyManager: anyManager, Warn: func(text string) { c.warnings = append(c.warnings, text) }}
	target, err := o.fromContext("shop")
	if err != nil {
		c.t.Fatal(err)
	}

	target.failover.newDialer = func(address string, _ bool) (*sshDialer, error) {
		host := strings.TrimPrefix(withoutSocket(address), "ssh://")
		return &sshDialer{ssh: func() (halfCloser, error) {
			if c.state(host) == denying {
				return nil, errors.New("exit status 255: stderr=root@" + host + ": Permission denied (publickey).")
			}
			return c.logIn(host), nil
		}}, nil
	}
	client := &http.Client{Transport: &http.Transport{DialContext: target.failover.dial}}

	return target, func() error {
		res, err := client.Post(sshBaseURL+"/change", "", nil)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		_, err = io.ReadAll(res.Body)
		return err
	}
}

// wantChange runs a command, which must reach only that host, within a limit of virtual time.
func (c *fakeCluster) wantChange(anyManager bool, host string, limit time.Duration) {
	c.t.Helper()
	target, send := c.command(anyManager)
	began := time.Now()
	err := send()

	if took := time.Since(began); err != nil || !slices.Equal(c.changes, []string{host}) || took > limit {
		c.t.Fatalf("the change reached %v after %s (%v), want %s within %s", c.changes, took, err, host, limit)
	}
	if target.Host() != "ssh://"+host {
		c.t.Errorf("the target names %s, want %s", target.Host(), host)
	}
	if warned := strings.Contains(fmt.Sprint(c.warnings), "using the manager "+host); warned != (host != "h1") {
		c.t.Errorf("the warnings on the way to %s: %q", host, c.warnings)
	}
}

func (c *fakeCluster) wantRefusal(anyManager bool, want string, limit time.Duration) {
	c.t.Helper()
	_, send := c.command(anyManager)
	began := time.Now()
	err := send()

	if took := time.Since(began); err == nil || !strings.Contains(err.Error(), want) || len(c.changes) > 0 || took > limit {
		c.t.Fatalf("the change reached %v after %s (%v), want %q within %s", c.changes, took, err, want, limit)
	}
}

func TestContextChoosesAManager(t *testing.T) {
	const promised = 5 * time.Second
	for name, tc := range map[string]struct {
		h1, h2, h3    hostState
		aboutHost     bool
		host, refusal string
		limit         time.Duration
	}{
		"dead":               {h1: dead, host: "h2", limit: promised},
		"hung":               {h1: hung, host: "h2", limit: promised},
		"demoted":            {h1: demoted, host: "h2"},
		"two dead":           {h1: dead, h2: dead, host: "h3", limit: 2 * promised},
		"all slow":           {h1: slow, h2: slow, h3: slow, host: "h1", limit: 10 * time.Second},
		"password":           {h1: prompting, host: "h1", limit: 10 * time.Second},
		"next is foreign":    {h1: dead, h2: foreign, host: "h3", limit: promised},
		"others are foreign": {h1: dead, h2: foreign, h3: foreign, refusal: "h3 at ssh://h3: it is no longer in", limit: 30 * time.Second},
		"key refused":        {h1: denying, refusal: "h1 refuses your login"},
		"no key for next":    {h1: dead, h2: denying, host: "h3", limit: promised},
		"own is foreign":     {h1: foreign, refusal: "h1 is no longer in the cluster"},
		"one host, dead":     {h1: dead, aboutHost: true, refusal: "context update shop --docker host=ssh://h2", limit: 30 * time.Second},
		"one host, cut off":  {h1: cutOff, aboutHost: true, host: "h1", limit: 10 * time.Second},
		"one host, slow":     {h1: slow, aboutHost: true, host: "h1", limit: 10 * time.Second},
		"one host, demoted":  {h1: demoted, aboutHost: true, host: "h1"},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeCluster(t, func(_ *testing.T, c *fakeCluster) {
				c.set("h1", tc.h1)
				c.set("h2", tc.h2)
				c.set("h3", tc.h3)
				if tc.refusal != "" {
					c.wantRefusal(!tc.aboutHost, tc.refusal, tc.limit)
				} else {
					c.wantChange(!tc.aboutHost, tc.host, tc.limit)
				}
			})
		})
	}
}

func TestContextWaitsForADeadHostOnlyOnce(t *testing.T) {
	inFakeCluster(t, func(t *testing.T, c *fakeCluster) {
		c.set("h1", dead)
		c.wantChange(true, "h2", headStart)
		<-time.After(time.Hour)
		c.wantChange(true, "h2", 0)
		c.wantRefusal(false, "sent to no other", 30*time.Second)
		if len(c.warnings) != 1 || !strings.Contains(c.warnings[0], "does not hear h1") {
			t.Errorf("while it waited, the command said %q", c.warnings)
		}
		c.wantChange(true, "h2", 0)

		c.set("h1", healthy)
		c.wantChange(true, "h2", 0) // and hears that h1 is back
		c.wantChange(true, "h1", 0)
	})
}

func TestContextLeavesAManagerWithoutALeader(t *testing.T) {
	inFakeCluster(t, func(t *testing.T, c *fakeCluster) {
		c.set("h1", dead)
		c.wantChange(true, "h2", headStart)
		<-time.After(time.Hour)

		c.leaderless = true // h2 may be the one that is cut off
		c.wantChange(true, "h2", 0)
		c.set("h1", healthy)
		c.wantChange(true, "h1", 0)
	})
}

func TestRemovedHostThatStartsAnotherCluster(t *testing.T) {
	inFakeCluster(t, func(_ *testing.T, c *fakeCluster) {
		c.set("h1", dead)
		c.wantChange(true, "h2", headStart)

		c.removed = "h1"
		c.wantChange(true, "h2", headStart)
	})

	inFakeCluster(t, func(_ *testing.T, c *fakeCluster) {
		c.set("h1", dead)
		c.wantChange(true, "h2", headStart)

		c.removed = "h1"
		c.set("h1", foreign)
		c.wantRefusal(true, "no longer in the cluster", 0)
	})
}

func TestContextLearnsLaterManagers(t *testing.T) {
	inFakeCluster(t, func(_ *testing.T, c *fakeCluster) {
		c.set("a-witness", witness)
		c.set("added", healthy)
		c.wantChange(true, "h1", 0)

		c.set("h1", dead)
		c.wantChange(true, "added", headStart)
	})
}

func TestChangeIsNotSentTwice(t *testing.T) {
	inFakeCluster(t, func(t *testing.T, c *fakeCluster) {
		c.set("h1", diesOnChange)
		_, send := c.command(true)
		for range 3 { // even by a command that tries again
			if send() == nil {
				t.Error("the change has succeeded")
			}
			<-time.After(time.Minute)
		}
		if !slices.Equal(c.changes, []string{"h1"}) {
			t.Errorf("the change reached %v", c.changes)
		}
	})
}

func TestUpdatedContextForgetsItsCluster(t *testing.T) {
	inFakeCluster(t, func(_ *testing.T, c *fakeCluster) {
		c.set("staging", dead)
		c.pointContextAt("staging")
		c.wantRefusal(true, "dial ssh", 30*time.Second)
	})
}

func TestAddressOfAManagerThatJoinedByHand(t *testing.T) {
	for _, c := range []struct {
		manager   manager
		own, want string
	}{
		{manager{IP: "192.0.2.2"}, "ssh://me@h1:2222", "ssh://me@192.0.2.2:2222"},
		{manager{IP: "2001:db8::2"}, "ssh://h1/run/m.sock", "ssh://[2001:db8::2]/run/m.sock"},
		{manager{IP: "192.168.1.11", DialOut: true}, "ssh://h1", ""},
	} {
		if got := c.manager.address(c.own); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
