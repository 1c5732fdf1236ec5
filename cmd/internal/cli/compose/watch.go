package compose

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// labelServiceName is docker's label on the container of a replica.
const labelServiceName = "com.docker.swarm.service.name"

// event is a line of events --json.
type event struct {
	Action     events.Action     `json:"action"`
	Attributes map[string]string `json:"attributes"`
	ID         string            `json:"id"`
	Service    string            `json:"service"`
	Time       time.Time         `json:"time"`
	Type       events.Type       `json:"type"`
	Host       string            `json:"host"`
}

func (g *global) newEventsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "events [OPTIONS] [SERVICE...]",
		Short:   "Follow the events of the replicas' containers on all hosts",
		Example: "  minictl compose events --json web",
	}

	var o client.EventsListOptions
	asJSON := cmd.Flags().Bool("json", false, "Print each event as a JSON object")
	cmd.Flags().StringVar(&o.Since, "since", "", "Show all events created since timestamp")
	cmd.Flags().StringVar(&o.Until, "until", "", "Stream events until this timestamp")

	return g.verb(cmd, func(ctx context.Context, p *project, names []string) error {
		services, err := p.named(names)
		if err != nil {
			return err
		}
		hosts, err := p.hosts(ctx)
		if err != nil {
			return err
		}

		var mu sync.Mutex
		o.Filters = p.filter().Add("type", string(events.ContainerEventType))
		p.warnOfDown(hosts, "its events are left out")
		return p.onHosts(hosts, func(h host, cl *client.Client) error {
			for stream := cl.Events(ctx, o); ; {
				select {
				case m := <-stream.Messages:
					mu.Lock()
					if e := p.eventOf(m, h); len(names) == 0 || slices.Contains(namesOf(services), e.Service) {
						e.write(p.c.Out, *asJSON)
					}
					mu.Unlock()
				case err := <-stream.Err:
					if errors.Is(err, io.EOF) {
						return nil
					}
					mu.Lock()
					if ctx.Err() == nil { // the other hosts go on
						p.c.Warn([]string{"no more events come from " + h.name})
					}
					mu.Unlock()
					return err
				}
			}
		})
	})
}

func (p *project) eventOf(m events.Message, h host) event {
	attributes := m.Actor.Attributes
	e := event{m.Action, attributes, m.Actor.ID, attributes[api.LabelComposeService], time.Unix(0, m.TimeNano), m.Type, h.name}
	if e.Service == "" {
		e.Service = strings.TrimPrefix(attributes[labelServiceName], p.name+"_")
	}

	maps.DeleteFunc(attributes, func(key, _ string) bool {
		return strings.HasPrefix(key, "com.docker.") || strings.HasPrefix(key, "io.minictl.")
	})
	return e
}

func (e event) write(out io.Writer, asJSON bool) {
	if asJSON {
		_ = json.NewEncoder(out).Encode(e) // a closed pipe ends the process
		return
	}

	attributes := append(pairs(e.Attributes), "host="+e.Host)
	fmt.Fprintf(out, "%s %s %s %s (%s)\n", e.Time.Format("2006-01-02 15:04:05.000000"), e.Type, e.Action, e.ID, strings.Join(attributes, ", "))
}

func (g *global) newWaitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "wait [OPTIONS] SERVICE...",
		Short:   "Block until the replicas of services have ended, and exit with their code",
		Example: "  minictl compose wait migrate",
		Args:    console.AtLeast(1),
	}

	down := cmd.Flags().Bool("down-project", false, "Remove the project afterwards, as down does")
	return g.verb(cmd, func(ctx context.Context, p *project, names []string) error {
		code, err := p.wait(ctx, names)
		if err == nil && *down {
			err = p.down(ctx, nil, downOptions{orphans: true})
		}
		if err != nil {
			return err
		}
		return console.Exit(code, nil)
	})
}

// wait returns once the containers that the services have now have ended, with the highest exit code.
func (p *project) wait(ctx context.Context, names []string) (code int, err error) {
	var left []replica
	for _, name := range names {
		replicas, err := p.replicasAt(ctx, name, 0)
		if err != nil {
			return 0, err
		}
		left = append(left, replicas...)
	}

	for ; len(left) > 0; wait.Sleep(ctx, lookEvery) {
		tasks, err := p.tasks(ctx)
		if err != nil {
			return 0, err
		}

		left = slices.DeleteFunc(left, func(r replica) bool {
			i := slices.IndexFunc(tasks, func(t swarm.Task) bool { return t.ID == r.task.ID })
			if i >= 0 && api.ExitsOf(tasks[i]).Count > api.ExitsOf(r.task).Count { // as in compose, the restart does not matter
				tasks[i] = api.AtLastExit(tasks[i])
			}
			switch {
			case i < 0 || endedWithoutExitCode(tasks[i]):
				p.c.Warn([]string{r.name() + " has ended without an exit code"})
				code = max(code, 1)
			case api.TaskEnded(tasks[i]):
				r.task = tasks[i]
				fmt.Fprintf(p.c.Out, "container %q exited with status code %d\n", r.id(), r.exitCode())
				code = max(code, r.exitCode())
			default:
				return false
			}
			return true
		})
	}
	return code, nil
}

// endedWithoutExitCode reports whether a task has ended before it had a container, or was lost with its host.
func endedWithoutExitCode(task swarm.Task) bool {
	return api.TaskEnded(task) && (task.Status.ContainerStatus == nil || task.Status.State == swarm.TaskStateOrphaned)
}
