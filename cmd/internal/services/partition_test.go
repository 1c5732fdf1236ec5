package services_test

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/testing/memnet"
)

// Users change services in both partitions, one of which takes the cluster over. Services of the other are kept unless
// they conflict, and cluster status reports the losses.
func TestSideGivenUp(t *testing.T) {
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
		if strings.HasPrefix(loser.cluster.Epoch(), "2.") {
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

		if more := winner.keeper.Lost(); len(more) > 0 {
			t.Errorf("the other side has lost %q", more)
		}
	})
}
