package service

import (
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// stackRow is a row of stack ls. Name and Services are docker's. Users' --format templates depend on the names of the fields
// and methods.
type stackRow struct {
	formatter.HeaderContext `json:"-"`

	Name, Services, Created, Updated, Note string

	usage *usageSource
}

// listStacks is docker's stack ls, with the stacks' use of resources, ages and policies.
func listStacks(cmd *cobra.Command, c *console.Console) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	services, err := cl.ServiceList(cmd.Context(), client.ServiceListOptions{Filters: client.Filters{}.Add("label", api.LabelStack)})
	if err != nil {
		return err
	}
	records, err := clusterapi.New(cl).Stacks(cmd.Context())
	if err != nil && !errdefs.IsNotFound(err) { // Docker's daemon keeps none
		return err
	}

	byStack := map[string][]swarm.Service{}
	for _, service := range services.Items {
		name := service.Spec.Labels[api.LabelStack]
		byStack[name] = append(byStack[name], service)
	}
	policies := map[string]api.StackPolicy{}
	for _, record := range records {
		policies[record.Name] = record.Policy
		if record.Policy.IsPreview() && byStack[record.Name] == nil { // its name is taken until its volumes are gone
			byStack[record.Name] = []swarm.Service{}
		}
	}

	header := &stackRow{}
	header.Header = formatter.SubHeaderContext{
		"Name": "NAME", "Services": "SERVICES", "Memory": "MEMORY", "CPU": "CPU", "Disk": "DISK",
		"Created": "CREATED", "Updated": "UPDATED", "Note": "NOTE",
	}
	usage := newUsageSource(cmd.Context(), clusterapi.New(cl).StackUsage)
	names := slices.SortedFunc(maps.Keys(byStack), sortorder.NaturalCompare)
	toRow := func(name string) *stackRow {
		now, policy := time.Now(), policies[name]
		row := newStackRow(name, byStack[name], policy, now)
		row.usage = usage
		if policy.IsPreview() && !policy.Expires.After(now) {
			users, _ := clusterapi.New(cl).StackUsers(cmd.Context(), name) // the note is right without them too
			if losing, _ := users.OfRemoved(users.Used()); len(losing) > 0 {
				row.Note += "; still used by " + strings.Join(losing, ", ")
			}
		}
		return row
	}
	err = c.List(console.ListOptions{Format: cmd.Flag("format").Value.String()}, "", func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey {
			format = "table {{.Name}}\t{{.Services}}\t{{.Memory}}\t{{.CPU}}\t{{.Disk}}\t{{.Created}}\t{{.Updated}}\t{{.Note}}"
		}
		return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, names, toRow)
	}, "CREATED", "UPDATED")
	c.Warn(usage.warnings())
	return err
}

func newStackRow(name string, services []swarm.Service, policy api.StackPolicy, now time.Time) *stackRow {
	row := &stackRow{Name: name, Services: strconv.Itoa(len(services))}
	if len(services) > 0 {
		oldest := slices.MinFunc(services, func(a, b swarm.Service) int { return a.CreatedAt.Compare(b.CreatedAt) })
		latest := slices.MaxFunc(services, func(a, b swarm.Service) int { return a.UpdatedAt.Compare(b.UpdatedAt) })
		row.Created = units.HumanDuration(now.Sub(oldest.CreatedAt)) + " ago"
		row.Updated = units.HumanDuration(now.Sub(latest.UpdatedAt)) + " ago"
	}

	switch {
	case policy.Protected:
		row.Note = "protected"
	case policy.IsPreview() && policy.Expires.After(now):
		row.Note = "expires in " + strings.ToLower(units.HumanDuration(policy.Expires.Sub(now)))
	case policy.IsPreview() && len(services) == 0:
		row.Note = "expired; waits until all hosts have deleted its volumes"
	case policy.IsPreview():
		row.Note = "expired"
	}
	if policy.Limits.IsSet() {
		row.Note = strings.TrimPrefix(row.Note+"; limited to "+policy.Limits.String(), "; ")
	}
	return row
}
