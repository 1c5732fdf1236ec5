package snapshot

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

func (w *world) planRestoreTo(to string) (target string, err error) {
	plan, err := w.VolumeRestorePlan(w.t.Context(), api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}, To: to})
	return plan.To, err
}

// putTask runs the first replica of a service on a host.
func (w *world) putTask(service object.Service, host string) {
	task := volumebinding.Example(&service, 1)
	task.ID = service.ID + "-" + host
	task.Node = host
	if service.Spec.Mode.Global != nil {
		task.Slot = 0
		task.For = host
	}
	task.Endpoint = service.Endpoint
	task.Desired = swarm.TaskStateRunning
	w.put(object.KeyTask+task.ID, task)
}

// putRival runs another service with the spec of db on a host.
func (w *world) putRival(db object.Service, host string) {
	db.ID = "rival"
	db.Spec.Name = "rival"
	w.putTask(db, host)
}

func (w *world) setAvailability(host string, availability swarm.NodeAvailability) {
	w.nodeEdits.Store(host, func(n *swarm.Node) { n.Spec.Availability = availability })
}

// makeARM gives a host an architecture that db's image lacks.
func (w *world) makeARM(db *object.Service, host string) {
	db.Spec.TaskTemplate.Placement.Platforms = []swarm.Platform{{Architecture: "amd64"}}
	w.nodeEdits.Store(host, func(n *swarm.Node) { n.Description.Platform.Architecture = "arm64" })
}

// addLogsVolume binds db to a volume on a that is in no snapshot.
func (w *world) addLogsVolume(db *object.Service) {
	spec := db.Spec.TaskTemplate.ContainerSpec
	spec.Mounts = append(spec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "logs"})
	b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "logs", Node: "a"}
	w.put(b.Key(), b)
}

func reserveAllMemory(db *object.Service) {
	db.Spec.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: hostMemory}}
}

func addBindMount(db *object.Service, source string) {
	spec := db.Spec.TaskTemplate.ContainerSpec
	spec.Mounts = append(spec.Mounts, mount.Mount{Type: mount.TypeBind, Source: source})
}

// publishTakenPort gives db a loopback port on which the test listens, so that every host finds it in use.
func publishTakenPort(t *testing.T, db *object.Service) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })

	address := netip.MustParseAddrPort(listener.Addr().String())
	ports := network.PortMap{network.MustParsePort("5432/tcp"): {{HostIP: address.Addr(), HostPort: fmt.Sprint(address.Port())}}}
	label, err := json.Marshal(api.RunOptions{HostConfig: &container.HostConfig{PortBindings: ports}})
	must(t, err)
	db.Spec.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelRunOptions: string(label)}
}

func TestRestoreRefusesAHostWhereTheReplicaCannotStart(t *testing.T) {
	for _, tc := range []struct {
		refusal  string
		fallback string // the choice without --to once a is down; empty if no host fits
		obstruct func(w *world, db *object.Service)
	}{
		{"availability is drain", "c", func(w *world, _ *object.Service) { w.setAvailability("b", swarm.NodeAvailabilityDrain) }},
		{"availability is pause", "c", func(w *world, _ *object.Service) { w.setAvailability("b", swarm.NodeAvailabilityPause) }},
		{"not for its architecture", "c", func(w *world, db *object.Service) { w.makeARM(db, "b") }},
		{"a constraint of service db", "c", func(_ *world, db *object.Service) { *db = newDB("node.hostname!=b") }},
		{"insufficient resources", "c", func(w *world, db *object.Service) {
			reserveAllMemory(db)
			w.putRival(*db, "b")
		}},
		{"host-mode port already in use", "", func(w *world, db *object.Service) {
			publishTakenPort(w.t, db)
			w.putRival(*db, "b")
		}},
		{"in use by a container or another program", "", func(w *world, db *object.Service) { publishTakenPort(w.t, db) }},
		{"which does not exist there", "", func(w *world, db *object.Service) { addBindMount(db, w.t.TempDir()+"/missing") }},
	} {
		t.Run(tc.refusal, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.copy(api.CopyOptions{To: "b"}))
				w.write("a", "12")
				db := newDB()
				tc.obstruct(w, &db)
				w.put(object.KeyService+db.ID, db)
				w.putTask(db, "a")

				wantRefusal := func(err error) {
					t.Helper()
					if !errdefs.IsConflict(err) || !strings.Contains(err.Error(), tc.refusal) {
						t.Errorf("got %v", err)
					}
				}
				for range 2 { // with a up, and then down
					_, err := w.planRestoreTo("b")
					wantRefusal(err)
					wantRefusal(w.restore(api.CopyRef{}, "b"))
					w.down.Store("a", true)
				}
				w.wantRows("a 12 12")
				if left := w.volumes("b").Inventory.Instances(); len(left) > 0 {
					t.Errorf("b has %v", left)
				}

				err := w.restore(api.CopyRef{}, "")
				if tc.fallback == "" {
					wantRefusal(err)
					return
				}
				must(t, err)
				w.wantRows(tc.fallback + " 1 1")
			})
		})
	}
}

func TestStoppedServiceDoesNotHinderARestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.write("a", "12")
		db := newDB("node.hostname!=a")
		addBindMount(&db, t.TempDir()+"/missing")
		w.put(object.KeyService+db.ID, db)
		w.setAvailability("a", swarm.NodeAvailabilityDrain)
		w.setAvailability("b", swarm.NodeAvailabilityDrain)

		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("a 1 1")

		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("b 1 1")
	})
}

func TestChoiceOfRestoreTarget(t *testing.T) {
	for _, tc := range []struct {
		name, want string // want is empty if the restore is refused
		arrange    func(w *world, db *object.Service)
	}{
		{"the replica does not count against its own host", "a", func(w *world, db *object.Service) {
			reserveAllMemory(db)
			publishTakenPort(w.t, db)
			db.Spec.TaskTemplate.Placement.MaxReplicas = 1
		}},
		{"a global replica stays on its host", "a", func(w *world, db *object.Service) {
			db.Spec.Mode.Global = &swarm.GlobalService{}
			reserveAllMemory(db)
			bindings, err := object.Bindings(w.t.Context(), w.Store, true)
			must(w.t, err)
			for _, b := range bindings {
				key := b.Key()
				b.Replica = object.Replica{Service: "db", Global: "a"}
				w.put(key, b)
			}
		}},
		{"its host is drained", "b", func(w *world, _ *object.Service) { w.setAvailability("a", swarm.NodeAvailabilityDrain) }},
		{"no replica mounts the volume on a drained host", "a", func(w *world, db *object.Service) {
			w.setAvailability("a", swarm.NodeAvailabilityDrain)
			db.Spec.TaskTemplate.ContainerSpec.Mounts = nil
		}},
		{"only a worker is left", "", func(w *world, _ *object.Service) {
			for _, host := range []string{"a", "b", "c"} {
				w.setAvailability(host, swarm.NodeAvailabilityDrain)
			}
		}},
		{"ignored constraints leave the other checks", "c", func(w *world, db *object.Service) {
			*db = newDB("node.hostname==a")
			w.down.Store("a", true)
			reserveAllMemory(db)
			w.putRival(*db, "b")
		}},
		{"only the lost host had the architecture", "b", func(w *world, db *object.Service) {
			w.down.Store("a", true)
			for _, host := range []string{"b", "c", "w"} {
				w.makeARM(db, host)
			}
		}},
		{"another volume of the replica is still on the lost host", "b", func(w *world, db *object.Service) {
			w.addLogsVolume(db)
			w.down.Store("a", true)
		}},
		{"a replica is not parted from a volume on its paused host", "", func(w *world, db *object.Service) {
			w.addLogsVolume(db)
			w.setAvailability("a", swarm.NodeAvailabilityPause)
		}},
		{"a stopped service on the same volume needs no room", "a", func(w *world, db *object.Service) {
			reserveAllMemory(db)
			tool := newDB()
			tool.ID = "tool"
			tool.Spec.Name = "tool"
			reserveAllMemory(&tool)
			addBindMount(&tool, w.t.TempDir()+"/missing")
			w.put(object.KeyService+tool.ID, tool)
			b := object.Binding{Replica: object.Replica{Service: "tool", Slot: 1}, Volume: "data", Node: "a"}
			w.put(b.Key(), b)
		}},
		{"no image is pulled", "a", func(w *world, db *object.Service) { addBindMount(db, w.t.TempDir()) }},
		{"a lost request does not send the data elsewhere", "", func(w *world, db *object.Service) {
			addBindMount(db, w.t.TempDir())
			w.prepareOnA = func(context.Context, transfer.Requirements) (transfer.PrepareResult, error) {
				return transfer.PrepareResult{}, errdefs.ErrUnavailable
			}
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.copy(api.CopyOptions{To: "b"}))
				db := newDB()
				tc.arrange(w, &db)
				w.put(object.KeyService+db.ID, db)
				w.putTask(db, "a")

				// After its question, the client names the host that the plan has chosen.
				for _, to := range []string{"", tc.want} {
					if got, err := w.planRestoreTo(to); got != tc.want {
						t.Errorf("with --to %q: got %q, %v; want %q", to, got, err, tc.want)
					}
				}
			})
		})
	}
}
