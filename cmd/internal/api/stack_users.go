package api

import (
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// StackUser is another stack, or a service outside of stacks, that depends on a stack.
type StackUser struct {
	Name string
	// Uses has the full names of the stack's services that the user may need. It is empty if the user is only on one of the stack's networks.
	Uses []string `json:",omitempty"`
}

// StackUsers is the response of GET /cluster/stacks/NAME/users. It is sorted by name.
type StackUsers []StackUser

// Losing returns the users that lose one of some services, and a sentence for each such service. fate is as in "would be removed".
func (users StackUsers) Losing(services []string, fate string) (names, reasons []string) {
	namesByService := map[string][]string{}
	for _, user := range users {
		for _, service := range user.Uses {
			if slices.Contains(services, service) {
				namesByService[service] = append(namesByService[service], user.Name)
				names = append(names, user.Name)
			}
		}
	}
	for _, service := range slices.Sorted(maps.Keys(namesByService)) {
		reasons = append(reasons, service+" "+fate+", and is used by "+strings.Join(namesByService[service], ", "))
	}
	return xslices.SortedUnique(names), reasons
}

// OfRemoved is Losing for the removal of services, which each of those users' names has to confirm.
func (users StackUsers) OfRemoved(services []string) (names, reasons []string) {
	return users.Losing(services, "would be removed")
}

// Used returns the services that have a user.
func (users StackUsers) Used() (services []string) {
	for _, user := range users {
		services = xslices.AppendUnique(services, user.Uses)
	}
	return services
}
