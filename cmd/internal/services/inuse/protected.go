package inuse

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A protected stack's volumes and their copies are removed only if the user confirms that with the stack's name. That lasts after the
// stack's removal, when no service needs them any more.

// callProtecting asks a manager for the names of the protected stacks whose data a volume has.
var callProtecting = rpc.Call[StackVolume, []string]{Name: "needs/protecting", Callers: rpc.Members, Idempotent: true, MaxResponse: 64 << 10}

// StackVolume is a volume that may belong to a stack.
type StackVolume struct {
	Name    string `json:"name"`
	Creator string `json:"creator,omitempty"` // the volume's label api.LabelStack, if that is known
}

// CheckUnprotected returns an error if a volume of this host belongs to a protected stack, for which the user of ctx has not confirmed.
// creator is the volume's label api.LabelStack. The check needs a manager, but no leader.
func (c *Checker) CheckUnprotected(ctx context.Context, name, creator string) error {
	stacks, err := askManagers(ctx, c, callProtecting, StackVolume{Name: name, Creator: creator}, c.serveProtecting)
	if err != nil && creator != "" && !api.RequesterOf(ctx).HasConfirmed(creator) {
		reason := "volume " + name + " would be deleted, and no manager says whether " + creator + " is protected"
		return apierror.Conflict("%s", api.Unconfirmed([]string{creator}, []string{reason}))
	}
	return RequireConfirmation(ctx, stacks, "volume "+name+" would be deleted")
}

func (c *Checker) serveProtecting(ctx context.Context, v StackVolume) ([]string, error) {
	return ProtectingStacks(ctx, c.Store, v)
}

// RequireConfirmation refuses a removal, unless the user of ctx has confirmed it for all the protected stacks that it concerns.
func RequireConfirmation(ctx context.Context, protected []string, removal string) error {
	unconfirmed := api.RequesterOf(ctx).Lacking(protected)
	if len(unconfirmed) == 0 {
		return nil
	}
	var reasons []string
	for _, stack := range unconfirmed {
		reasons = append(reasons, api.Protected(stack, removal))
	}
	return apierror.Conflict("%s", api.Unconfirmed(unconfirmed, reasons))
}

// ProtectingStacks returns the sorted names of the protected stacks that have created or written to any of some volumes. It reads a
// manager's own copy of the store.
func ProtectingStacks(ctx context.Context, st store.Store, volumes ...StackVolume) (stacks []string, err error) {
	policies, err := object.Policies(ctx, st)
	if err != nil || len(policies) == 0 {
		return nil, err
	}
	services, err := object.Services(ctx, st, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	known := slices.Collect(maps.Keys(policies))
	for _, service := range services {
		known = append(known, service.Spec.Labels[api.LabelStack])
	}

	for _, stack := range slices.Sorted(maps.Keys(policies)) {
		if !policies[stack].Protected {
			continue
		}
		written := append(object.WrittenVolumes(ctx, st, stack, services), policies[stack].Volumes...)
		if slices.ContainsFunc(volumes, func(v StackVolume) bool { return written.Has(v.Name) || v.creatorAmong(known) == stack }) {
			stacks = append(stacks, stack)
		}
	}
	return stacks, nil
}

// creatorAmong returns the stack that has created the volume, or "". Without a label, that is the one with the longest name that the
// volume's begins with: shop_test_data belongs to shop_test, and not to shop.
func (v StackVolume) creatorAmong(stacks []string) (creator string) {
	if v.Creator != "" {
		return v.Creator
	}
	for _, stack := range stacks {
		if strings.HasPrefix(v.Name, stack+"_") && len(stack) > len(creator) {
			creator = stack
		}
	}
	return creator
}
