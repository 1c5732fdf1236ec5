package object

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// The prefixes of the store keys for stacks. Each prefix is followed by the stack's name. Only managers can read these keys.
const (
	// KeyStack holds a Stack.
	KeyStack = "stack/"
	// KeyClaim holds an api.StackClaim: the lease that lets one client at a time deploy the stack.
	KeyClaim = "stack-claim/"
	// KeyRelease holds a compressed Release. The key ends with the release's number; see ReleaseKey.
	KeyRelease = "stack-release/"
	// KeyVariables holds the stack's .env, with the values sealed.
	KeyVariables = "stack-env/"
	// KeyPolicy holds the stack's limits, and its protection or expiry.
	KeyPolicy = "stack-policy/"
	// KeyChange holds an api.StackChange. The key ends with a slash and the time of the change.
	KeyChange = "stack-change/"
)

// KeyOperation, followed by a rollout's ID, holds the record of an operation: a Stack that has nothing but that rollout.
const KeyOperation = "stack-operation/"

// Stack is the stored record of an application: the list of its releases, and the progress of its latest rollout. The
// manager that accepts a deploy writes the record to start a rollout. From then on, the cluster's leader updates it.
type Stack struct {
	api.Stack

	// Rev is the revision of the record's key when the record was read.
	Rev store.Revision `json:"-"`
}

// Release holds the service specs of one numbered version of a stack. It is stored while the release is being rolled out,
// and for as long as a rollback can return to the release.
type Release struct {
	Stack  string
	Number int
	api.ReleaseSpec
}

// IsOld reports whether the release is older than the one that a rollback of its stack would return to.
func (r *Release) IsOld(stacks []*Stack) bool {
	i := slices.IndexFunc(stacks, func(stack *Stack) bool { return stack.Name == r.Stack })
	if i < 0 || stacks[i].Current() == nil {
		return false
	}

	current := stacks[i].Current()
	return slices.ContainsFunc(stacks[i].Releases, func(later api.Release) bool {
		isVerified := later.State == api.ReleaseDeployed && len(later.Unverified) == 0
		return isVerified && r.Number < later.Number && later.Number < current.Number
	})
}

// ReleaseKey returns the store key of a release.
func ReleaseKey(stack string, number int) string {
	return KeyRelease + stack + "/" + strconv.Itoa(number)
}

// Stacks reads the records of all stacks. Unless fresh is set, the result may lag behind the latest write.
func Stacks(ctx context.Context, s store.Store, fresh bool) ([]*Stack, error) {
	return list(ctx, s, KeyStack, fresh, func(stack *Stack, pair store.Pair) { stack.Rev = pair.Rev })
}

// ActiveOperations reads the records of the operations that are under way, from this host's copy of the store. It leaves out a damaged
// record, which nothing could execute, and which must not hold up its stacks.
func ActiveOperations(ctx context.Context, s store.Store) (active []*Stack, err error) {
	pairs, _, err := s.Range(ctx, KeyOperation, store.ReadLocal)
	for _, pair := range pairs {
		record := &Stack{Rev: pair.Rev}
		if Unmarshal(pair.Value, record) == nil && record.HasActiveRollout() {
			active = append(active, record)
		}
	}
	return active, err
}

// LocalStack returns a stack's record and policy from this host's copy of the store. It is empty if the record is missing or unreadable.
func LocalStack(ctx context.Context, s store.Store, name string) api.Stack {
	var stack api.Stack
	pair, exists, err := store.Get(ctx, s, KeyStack+name, store.ReadLocal)
	if err != nil || !exists {
		return api.Stack{}
	}
	if err := Unmarshal(pair.Value, &stack); err != nil {
		return api.Stack{}
	}
	stack.Policy, _ = LocalPolicy(ctx, s, name) // a damaged policy must not hide the record
	return stack
}

// LocalDependencies returns a function that gives a service's depends_on in its stack's current release; see LocalRelease. That
// function reads each stack's release once, so it is for one plan and one goroutine.
func LocalDependencies(ctx context.Context, s store.Store) func(*Service) []api.Dependency {
	releases := map[string]*Release{}
	return func(service *Service) []api.Dependency {
		stack := service.Spec.Labels[api.LabelStack]
		if releases[stack] == nil {
			releases[stack] = LocalRelease(ctx, s, stack)
		}
		if recorded := releases[stack].Service(service.Spec.Name); recorded != nil {
			return recorded.DependsOn
		}
		return nil
	}
}

// LocalRelease returns a stack's current release, from this host's copy of the store. It is empty if that is missing or unreadable.
func LocalRelease(ctx context.Context, s store.Store, stack string) *Release {
	current := LocalStack(ctx, s, stack).Current()
	if current == nil {
		return &Release{}
	}
	return LocalReleaseNumber(ctx, s, stack, current.Number)
}

// LocalReleaseNumber is LocalRelease for any of a stack's releases.
func LocalReleaseNumber(ctx context.Context, s store.Store, stack string, number int) *Release {
	pair, exists, err := store.Get(ctx, s, ReleaseKey(stack, number), store.ReadLocal)
	if err != nil || !exists {
		return &Release{}
	}
	release, err := Unpack[Release](pair.Value)
	if err != nil {
		return &Release{}
	}
	return release
}

// Releases reads the stored releases of all stacks.
func Releases(ctx context.Context, s store.Store, fresh bool) ([]*Release, error) {
	return new(ReleaseCache).Releases(ctx, s, fresh)
}

func unpackRelease(pair store.Pair) (*Release, error) {
	release, err := Unpack[Release](pair.Value)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", pair.Key, err)
	}
	return release, nil
}

// Claims reads the claims on all stacks, by stack name.
func Claims(ctx context.Context, s store.Store, fresh bool) (map[string]api.StackClaim, error) {
	claims := map[string]api.StackClaim{}
	_, err := list(ctx, s, KeyClaim, fresh, func(claim *api.StackClaim, pair store.Pair) {
		stackName := strings.TrimPrefix(pair.Key, KeyClaim)
		claims[stackName] = *claim
	})
	return claims, err
}
