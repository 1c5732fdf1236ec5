package local

import (
	"log/slog"
	"os"
	"testing"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
)

const changedMTU = 1400

func changeMTU(st *statedir.State) { st.Self.MTU = changedMTU }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// beginInit returns a host that is tentatively clustered, as in the middle of `cluster init`, and its state from before.
func beginInit(t *testing.T) (h *Host, standalone statedir.State) {
	t.Helper()
	h, err := Load(statedir.Dir(t.TempDir()), node.Node{Name: "a"}, slog.New(slog.DiscardHandler))
	must(t, err)

	standalone = h.State()
	clustered := standalone
	clustered.Clustered = true
	h.SetTentative(h.Key(), clustered)
	return h, standalone
}

func wantOnDisk(t *testing.T, h *Host, clustered bool, mtu int) {
	t.Helper()
	saved, err := h.Dir().Load()
	must(t, err)
	if saved.Clustered != clustered || saved.Self.MTU != mtu {
		t.Errorf("cluster.json has Clustered=%t and MTU %d, want %t and %d", saved.Clustered, saved.Self.MTU, clustered, mtu)
	}
}

func TestChangesToTentativeStateWaitForSave(t *testing.T) {
	for name, apply := range map[string]func(*Host, func(*statedir.State)) error{
		"Update":      (*Host).Update,
		"ChangeState": (*Host).ChangeState,
	} {
		t.Run(name, func(t *testing.T) {
			h, _ := beginInit(t)
			must(t, apply(h, changeMTU))
			wantOnDisk(t, h, false, 0)

			must(t, h.Save())
			wantOnDisk(t, h, true, changedMTU)
		})
	}
}

func TestNodeTableDoesNotSaveTentativeState(t *testing.T) {
	h, _ := beginInit(t)
	table := map[node.ID]node.Node{h.Self().ID: h.Self()}
	if _, _, changed := h.SetNodes(table, h.State().Epoch, 1); !changed {
		t.Fatal("the node table was ignored")
	}
	wantOnDisk(t, h, false, 0)
}

func TestChangesAreSavedAfterTentativeStateIsDiscarded(t *testing.T) {
	h, standalone := beginInit(t)
	h.SetState(standalone)
	must(t, h.Update(changeMTU))
	wantOnDisk(t, h, false, changedMTU)
}

func TestAdoptSavesEvenTentativeState(t *testing.T) {
	h, _ := beginInit(t)
	must(t, h.Adopt(changeMTU))
	wantOnDisk(t, h, true, changedMTU)
}

func TestStateStaysTentativeIfSaveFails(t *testing.T) {
	h, _ := beginInit(t)

	// A directory in the file's place fails the write, even for root.
	file := h.Dir().StateFile()
	must(t, os.Remove(file))
	must(t, os.Mkdir(file, 0o700))
	if err := h.Save(); err == nil {
		t.Fatal("Save replaced a directory")
	}
	must(t, os.Remove(file))

	must(t, h.Update(changeMTU))
	wantOnDisk(t, h, false, 0)
}
