package volumes

import (
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/volume"
)

// claim reserves a name for a move or an import. Nothing else may create or remove a volume of that name.
type claim struct {
	why     string // "is moving to host3"
	frozen  bool   // nor mount it
	departs bool   // the claim is that of Depart
}

func (c *claim) refuse(name string) error {
	return apierror.Conflict("volume %s %s: try again when that has ended", name, c.why)
}

func (t *table) claim(name, why string) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if other := t.claims[name]; other != nil {
		return other.refuse(name)
	}
	if e := t.byName[name]; e != nil && e.gone {
		return apierror.Conflict("volume %s is being removed: try again when that has ended", name)
	}
	t.claims[name] = &claim{why: why}
	return nil
}

func (t *table) unclaim(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.claims, name)
}

// freeze refuses further mounts of a claimed volume, and returns how many it has, and how many of those are exports.
func (t *table) freeze(e *entry) (mounts, exports int) {
	e.op.Lock() // wait for a mount or fill that has been admitted
	defer e.op.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()

	t.claims[e.Name].frozen = true
	return len(e.mounted), e.exports
}

// block claims and freezes the names of volumes, in place of any other claim.
func (t *table) block(records []volume.Volume, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range records {
		t.claims[r.Name] = &claim{why: why, frozen: true}
	}
}

// admit returns an error if the volume must not be mounted. e.op must be held.
func (t *table) admit(e *entry, readOnly bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch c := t.claims[e.Name]; {
	case e.gone:
		return notFound(e.Name)
	case c != nil && c.frozen:
		return c.refuse(e.Name)
	case e.record().MovedTo != "" && !readOnly:
		return retired(e.record())
	}
	return nil
}
