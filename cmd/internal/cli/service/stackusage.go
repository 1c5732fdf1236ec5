package service

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
)

// usageTimeout bounds the wait for the stacks' usage. The daemon itself gives a silent host about a second.
const usageTimeout = 5 * time.Second

// usageSource fetches the stacks' usage when a row is first asked for it, because that makes all hosts measure.
type usageSource struct {
	fetch func() ([]api.StackUsage, error)

	isFetched bool
	all       []api.StackUsage
	err       error
}

func newUsageSource(ctx context.Context, fetch func(context.Context) ([]api.StackUsage, error)) *usageSource {
	return &usageSource{fetch: func() ([]api.StackUsage, error) {
		ctx, cancel := context.WithTimeout(ctx, usageTimeout)
		defer cancel()
		return fetch(ctx)
	}}
}

// text returns one figure of a stack.
func (s *usageSource) text(stack string, figure func(api.StackUsage) string) string {
	if !s.isFetched {
		s.all, s.err = s.fetch()
		s.isFetched = true
	}

	i := slices.IndexFunc(s.all, func(u api.StackUsage) bool { return u.Stack == stack })
	if i < 0 {
		return api.UnknownUsage
	}
	return figure(s.all[i])
}

// warnings explains the marks on the figures that were fetched.
func (s *usageSource) warnings() (warnings []string) {
	if s.err != nil && !errdefs.IsNotFound(s.err) { // Docker's daemon has no such figures
		return []string{"The stacks' use of resources is unknown: " + s.err.Error()}
	}

	var missing []string
	for _, u := range s.all {
		missing = slices.Concat(missing, u.MissingHosts, u.DiskMissingHosts)
	}
	slices.Sort(missing)
	if len(missing) > 0 {
		warnings = append(warnings, "Figures with ≥ or ? lack the share of "+strings.Join(slices.Compact(missing), ", ")+".")
	}
	if slices.ContainsFunc(s.all, func(u api.StackUsage) bool { return u.DiskIsOld && len(u.DiskMissingHosts) == 0 }) {
		warnings = append(warnings, "Figures with ~ are more than an hour old.")
	}
	return warnings
}

// Memory returns the memory that the stack's containers use.
func (r *stackRow) Memory() string {
	return r.usage.text(r.Name, func(u api.StackUsage) string { return u.MemoryText(formatBytes) })
}

// CPU returns the processor time that the stack's containers use. As in docker stats, a busy core is 100%.
func (r *stackRow) CPU() string {
	percent := func(cores float64) string { return fmt.Sprintf("%.1f%%", 100*cores) }
	return r.usage.text(r.Name, func(u api.StackUsage) string { return u.CoresText(percent) })
}

// Disk returns the space that the stack's files take.
func (r *stackRow) Disk() string {
	return r.usage.text(r.Name, func(u api.StackUsage) string { return u.DiskText(formatBytes) })
}

func formatBytes(n uint64) string { return units.BytesSize(float64(n)) }

// MarshalJSON adds the figures to the row's fields.
func (r *stackRow) MarshalJSON() ([]byte, error) {
	type fields stackRow // without this method
	return json.Marshal(struct {
		*fields
		Memory, CPU, Disk string
	}{(*fields)(r), r.Memory(), r.CPU(), r.Disk()})
}
