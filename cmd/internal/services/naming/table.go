package naming

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// TasksPrefix turns a service's name into the one that lists its replicas.
const TasksPrefix = "tasks."

// Network is one of an asker's networks.
type Network struct {
	ID, Name string
	Hubs     api.Hubs // the names of the stacks that they keep from the asker do not count
}

// Claimant is a service that has a name on a network.
type Claimant struct {
	Stack     string
	Service   string // its full name
	NetworkID string

	isFullName bool
	isPreview  bool
	serial     uint64
}

// Table lists who has each name, in the order of their claims. It is not changed once it is made. The zero Table is empty.
type Table struct {
	claimants map[object.NetworkName][]Claimant
}

// NewTable returns the table of all of a cluster's services.
func NewTable(services []*object.Service) Table {
	t := Table{claimants: map[object.NetworkName][]Claimant{}}
	for _, s := range slices.SortedFunc(slices.Values(services), object.CompareByCreation) {
		for _, name := range object.NamesOf(&s.Spec) {
			// A service that is only planned has no claims yet, and comes last.
			c := Claimant{Stack: stackOf(s), Service: s.Spec.Name, NetworkID: name.Network, serial: math.MaxUint64}
			c.isPreview = api.IsTemporary(s.Spec.Labels)
			c.isFullName = c.Stack != "" && strings.EqualFold(name.Name, s.Spec.Name)
			if i := slices.IndexFunc(s.NameClaims, func(claim object.NameClaim) bool { return claim.NetworkName == name }); i >= 0 {
				c.serial = s.NameClaims[i].Serial
			}
			t.claimants[name] = append(t.claimants[name], c)
		}
	}

	for _, claimants := range t.claimants {
		slices.SortStableFunc(claimants, compareClaimants)
	}
	return t
}

// compareClaimants sorts the earlier claim first. A preview comes last, because what other projects store there would expire with it.
func compareClaimants(a, b Claimant) int {
	switch {
	case a.isPreview == b.isPreview:
		return cmp.Compare(a.serial, b.serial)
	case a.isPreview:
		return 1
	}
	return -1
}

// Owner says whose services answer for a name. The zero Owner is for a name that no service has, and admits all.
type Owner struct {
	Exists   bool
	Stack    string
	IsAskers bool // the stack is the asker's own
	// HidesContainers is set if plain containers do not answer, because the asker's own stack has the name and another has it too.
	// Otherwise they do, as one of `compose run --use-aliases` must.
	HidesContainers bool
}

// Admits reports whether the services of a stack answer for the name. One outside of any stack joins the owner's, as in docker,
// unless the asker's own stack has the name.
func (o Owner) Admits(stack string) bool {
	return !o.Exists || stack == o.Stack || (stack == "" && !o.IsAskers)
}

// Meaning is what a name means to one asker.
type Meaning struct {
	Owner Owner
	// Chosen is the claimant that has made its stack the Owner.
	Chosen Claimant

	claimants   []Claimant // all that the asker can see
	isQualified bool       // the name ends with a network's
}

// Lookup returns what a lower-case name means to a container of a stack, or of none. The name may begin with TasksPrefix, and end with a
// network's name. As in docker, the first of the networks that has the name counts, unless the asker's own stack has it on another.
func (t Table) Lookup(askersStack string, networks []Network, name string) Meaning {
	var m Meaning
	for _, n := range networks {
		m.claimants = append(m.claimants, t.visibleClaimants(askersStack, n, name)...)
	}
	if len(m.claimants) == 0 {
		m.claimants = t.claimantsOfQualified(askersStack, networks, name)
		m.isQualified = true
	}
	if len(m.claimants) == 0 {
		return Meaning{}
	}

	own := slices.IndexFunc(m.claimants, func(c Claimant) bool { return askersStack != "" && c.Stack == askersStack })
	if own >= 0 {
		m.Chosen = m.claimants[own]
	} else {
		m.Chosen = m.claimants[max(0, slices.IndexFunc(m.claimants, func(c Claimant) bool { return c.isFullName }))]
	}
	m.Owner = Owner{Exists: true, Stack: m.Chosen.Stack, IsAskers: own >= 0}
	m.Owner.HidesContainers = own >= 0 && slices.ContainsFunc(m.claimants, func(c Claimant) bool { return c.Stack != askersStack })
	return m
}

// visibleClaimants returns those who have a name on a network, and whom the asker may reach there.
func (t Table) visibleClaimants(askersStack string, n Network, name string) []Claimant {
	claimants := t.claimantsOf(n.ID, name)
	if n.Hubs.IsOpenToAll(askersStack) {
		return claimants
	}
	return xslices.Filter(claimants, func(c Claimant) bool { return n.Hubs.Allow(askersStack, c.Stack) })
}

func (t Table) claimantsOf(networkID, name string) []Claimant {
	if claimants := t.claimants[object.NetworkName{Network: networkID, Name: name}]; claimants != nil {
		return claimants
	}
	if short, listsTasks := strings.CutPrefix(name, TasksPrefix); listsTasks {
		return t.claimants[object.NetworkName{Network: networkID, Name: short}]
	}
	return nil
}

// claimantsOfQualified looks up a name of the form NAME.NETWORK. Both parts may contain dots.
func (t Table) claimantsOfQualified(askersStack string, networks []Network, name string) []Claimant {
	for _, n := range networks {
		dot := len(name) - len(n.Name) - 1
		if dot <= 0 || name[dot] != '.' || !strings.EqualFold(name[dot+1:], n.Name) {
			continue
		}
		if claimants := t.visibleClaimants(askersStack, n, name[:dot]); len(claimants) > 0 {
			return claimants
		}
	}
	return nil
}

// AppliesTo reports whether the name is to be looked up on a network. The asker's own service hides even the plain containers
// of the networks that the service is not on.
func (m Meaning) AppliesTo(networkID string) bool {
	if !m.Owner.IsAskers && !m.isQualified {
		return true
	}
	return slices.ContainsFunc(m.claimants, func(c Claimant) bool { return c.NetworkID == networkID && c.Stack == m.Owner.Stack })
}

// Rivals returns the sorted full names of the services that do not answer, because the name is another stack's.
func (m Meaning) Rivals() (services []string) {
	for _, c := range m.claimants {
		if !m.Owner.Admits(c.Stack) {
			services = append(services, c.Service)
		}
	}
	return xslices.SortedUnique(services)
}
