package filters

import (
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Prune selects the containers, images or networks to prune, by labels and age.
type Prune struct {
	set   Set
	until time.Time // zero: any age
}

// NewPrune validates prune filters. more lists the keys that are allowed besides label, label! and until.
func NewPrune(f Set, more ...string) (Prune, error) {
	p := Prune{set: f}
	if err := f.Only(append(more, "label", "label!", "until")...); err != nil {
		return p, err
	}
	if len(f["until"]) > 1 {
		return p, apierror.Invalid("more than one until filter specified")
	}
	for u := range f["until"] {
		var err error
		if p.until, err = Until(u); err != nil {
			return p, err
		}
	}
	return p, nil
}

// Takes reports whether an object with these labels and this creation time should be pruned.
func (p Prune) Takes(labels map[string]string, created time.Time) bool {
	return p.set.Prunes(labels) && (p.until.IsZero() || created.Before(p.until))
}
