package history

import (
	"errors"
	"slices"
)

// Check returns how the cluster falls short of its goals.
func (c *Checkpoint) Check() error {
	var errs []error
	for _, g := range c.Goals {
		errs = append(errs, c.runs(g), c.reported(g))
	}
	for _, what := range c.Gone {
		errs = append(errs, violation(ErrDestroyed, c.At, "%s", what))
	}
	return errors.Join(errs...)
}

// runs checks that the right replicas run, and serve through every host.
func (c *Checkpoint) runs(g Goal) error {
	replicas := ReplicasOf(c.Replicas, g.Service)
	for _, r := range replicas {
		if r.Version != g.Version {
			return violation(ErrVersion, c.At, "%s runs on %s in version %d, want %d", g.Service, r.Host, r.Version, g.Version)
		}
		if !slices.Contains(g.Hosts, r.Host) {
			return violation(ErrDown, c.At, "%s runs on %s, want it on %v", g.Service, r.Host, g.Hosts)
		}
	}
	if len(replicas) != g.Replicas {
		return violation(ErrDown, c.At, "%s has %d replicas, want %d", g.Service, len(replicas), g.Replicas)
	}

	for _, host := range c.Hosts {
		if g.Replicas > 0 && !g.Internal && !answered(c.Answers, g.Service, host) {
			return violation(ErrDown, c.At, "%s does not answer via %s", g.Service, host)
		}
	}
	return nil
}

// reported checks that every host tells the truth about a service.
func (c *Checkpoint) reported(g Goal) error {
	running := len(ReplicasOf(c.Replicas, g.Service))
	silent := slices.Clone(c.Hosts)
	for _, r := range c.Reports {
		switch {
		case r.Service != g.Service:
		case r.Running != running:
			return violation(ErrStatus, c.At, "%s of %s counts %d of %s, and %d run", r.Source, r.Host, r.Running, g.Service, running)
		case r.Updating:
			return violation(ErrDown, c.At, "%s says that %s is still being updated", r.Host, g.Service)
		default:
			silent = slices.DeleteFunc(silent, func(host string) bool { return host == r.Host })
		}
	}

	if len(silent) > 0 {
		return violation(ErrStatus, c.At, "%v say nothing of %s", silent, g.Service)
	}
	if g.Waits && c.Reasons[g.Service] == "" {
		return violation(ErrStatus, c.At, "%s waits and does not say why", g.Service)
	}
	return nil
}
