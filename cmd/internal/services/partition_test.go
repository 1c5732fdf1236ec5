package services_test

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/memnet"
)

// Users change services in both partitions, one of which takes the cluster over. Services of the other are kept unless
// they conflict, and cluster status reports the losses.
func TestAbandonedPartition(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("/dev/shm", "minictl-sim")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, rng: rand.New(rand.NewPCG(1, 0)), net: memnet.New(), desired: map[string]int{}, did: map[string]int{}, over: map[string][]string{}}
		defer s.close()

		for i := range 2 {
			s.hosts = append(s.hosts, newHost(s, i, dir))
			s.hosts[i].boot()
		}

		s.begin()
		scale := func(h *host, name string, replicas int) {
			t.Helper()
			now, err := h.control.ServiceInspect(t.Context(), name, false)
			if err != nil {
				spec := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}, Networks: []swarm.NetworkAttachmentConfig{{Target: shop}}}}
				spec.Name, spec.Mode.Replicated = name, &swarm.ReplicatedService{Replicas: new(uint64(replicas))}
				_, err = h.control.ServiceCreate(t.Context(), spec, api.ServiceOptions{})
			} else {
				now.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(replicas))}
				_, err = h.control.ServiceUpdate(t.Context(), name, now.Version.Index, now.Spec, api.ServiceOptions{})
			}
			if err != nil {
				t.Fatal(err)
			}
		}

		for _, name := range []string{"both", "here", "there", "gone"} {
			scale(s.hosts[0], name, 1)
		}

		s.partition = 1
		s.cut(nil)
		s.takeOver()
		winner, loser := s.hosts[0], s.hosts[1]
		if strings.HasPrefix(loser.cluster.View.Epoch(), "2.") {
			winner, loser = loser, winner
		}

		scale(winner, "both", 2)
		scale(loser, "both", 3)
		scale(winner, "there", 2)
		scale(loser, "here", 3)
		scale(loser, "made", 2)
		scale(winner, "twice", 1)
		scale(loser, "twice", 2)
		if err := winner.control.ServiceRemove(t.Context(), "gone"); err != nil {
			t.Fatal(err)
		}

		createDatabase(t, loser, "kept")
		createDatabase(t, loser, "rival")
		createDatabase(t, winner, "rival")

		s.partition = 0
		s.cut(nil)
		if err := s.eventually(s.healed); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute) //nolint:forbidigo // virtual time
		s.desired = map[string]int{"both": 2, "here": 1, "there": 2, "made": 2, "twice": 1, "gone": 0}
		if err := s.eventually(s.settled); err != nil {
			t.Errorf("%v\n%s", err, s)
		}

		lost := strings.Join(loser.keeper.Lost(), "\n")
		for name, want := range map[string]bool{"both": true, "here": true, "there": false, "made": false, "twice": true, "gone": false} {
			if strings.Contains(lost, "service "+name+":") != want {
				t.Errorf("%s is said to be lost: %v, want %v\n%s", name, !want, want, lost)
			}
		}

		checkDatabase(t, winner, "kept", loser)
		checkDatabase(t, loser, "rival", winner)
		for _, what := range []string{"secret rival:", "config rival:", "minictl service bind rival.1"} {
			if !strings.Contains(lost, what) || strings.Contains(lost, "kept") {
				t.Errorf("want %q and nothing that was kept among the losses:\n%s", what, lost)
			}
		}

		if more := winner.keeper.Lost(); len(more) > 0 {
			t.Errorf("the other side has lost %q", more)
		}
	})
}

// createDatabase creates a service without replicas, and its secret, config and binding. Each holds the ID of h.
func createDatabase(t *testing.T, h *host, name string) {
	t.Helper()
	ctx, named, self := t.Context(), swarm.Annotations{Name: name}, string(h.cluster.View.Self().ID)
	secret, errSecret := h.control.Contents().SecretCreate(ctx, swarm.SecretSpec{Annotations: named, Data: []byte(self)})
	_, errConfig := h.control.Contents().ConfigCreate(ctx, swarm.ConfigSpec{Annotations: named, Data: []byte(self)})

	file := &swarm.SecretReference{SecretID: secret, SecretName: name, File: &swarm.SecretReferenceFileTarget{Name: name, UID: "0", GID: "0"}}
	spec := swarm.ServiceSpec{Annotations: named, Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64)}}}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "web:1", Secrets: []*swarm.SecretReference{file}}
	spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: shop}}
	_, errService := h.control.ServiceCreate(ctx, spec, api.ServiceOptions{})

	b := &object.Binding{Replica: object.Replica{Service: name, Slot: 1}, Volume: "data", Node: self, ID: self}
	errBinding := store.PutJSON(ctx, h.cluster.LocalStore.Store(), nil, map[string]any{b.Key(): b})
	if err := errors.Join(errSecret, errConfig, errService, errBinding); err != nil {
		t.Fatal(err)
	}
}

// checkDatabase checks that h has all that createDatabase created on origin.
func checkDatabase(t *testing.T, h *host, name string, origin *host) {
	t.Helper()
	ctx, want := t.Context(), string(origin.cluster.View.Self().ID)
	if _, err := h.control.ServiceInspect(ctx, name, false); err != nil {
		t.Error(err)
	}
	if c, err := h.control.Contents().ConfigInspect(ctx, name); err != nil || string(c.Spec.Data) != want {
		t.Errorf("config %s: %q, %v", name, c.Spec.Data, err)
	}

	secret, _ := h.control.Contents().SecretInspect(ctx, name)
	secret.Spec.Data = []byte(want)
	if err := h.control.Contents().SecretUpdate(ctx, name, secret.Version.Index, secret.Spec); err != nil { // refused if the data differs
		t.Errorf("secret %s: %v", name, err)
	}

	b := &object.Binding{Replica: object.Replica{Service: name, Slot: 1}, Volume: "data"}
	if _, err := store.GetJSON(ctx, h.cluster.LocalStore.Store(), b.Key(), true, b); err != nil || b.ID != want {
		t.Errorf("binding: %+v, %v", *b, err)
	}
}
