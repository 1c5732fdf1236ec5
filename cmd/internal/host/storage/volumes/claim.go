package volumes

import "github.com/minictl/minictl/cmd/internal/api/apierror"

// claim reserves a name for a move or an import. Nothing else may create or remove a volume of that name.
type claim struct {
	why     string // "is moving to host3"
	frozen  bool   // nor mount it
	departs bool   // the claim is that of Depart
}

func (c *claim) refuse(name string) error {
	return apierror.Conflict("volume %s %s: try again when that has ended", name, c.why)
}

func (v *Volumes) claim(name, why string) error {
	v.mu.Lock()
	defer v.mu.Unlock()

	if other := v.claims[name]; other != nil {
		return other.refuse(name)
	}
	if e := v.byName[name]; e != nil && e.gone {
		return apierror.Conflict("volume %s is being removed: try again when that has ended", name)
	}
	v.claims[name] = &claim{why: why}
	return nil
}

func (v *Volumes) unclaim(name string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.claims, name)
}

// freeze refuses further mounts of a claimed volume, and returns how many it has, and how many of those are exports.
func (v *Volumes) freeze(e *entry) (mounts, exports int) {
	e.op.Lock() // wait for a mount or fill that has been admitted
	defer e.op.Unlock()
	v.mu.Lock()
	defer v.mu.Unlock()

	v.claims[e.Name].frozen = true
	return len(e.mounted), e.exports
}

// admit returns an error if the volume must not be mounted. e.op must be held.
func (v *Volumes) admit(e *entry, readOnly bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()

	switch c := v.claims[e.Name]; {
	case e.gone:
		return notFound(e.Name)
	case c != nil && c.frozen:
		return c.refuse(e.Name)
	case e.record().MovedTo != "" && !readOnly:
		return retired(e.record())
	}
	return nil
}
