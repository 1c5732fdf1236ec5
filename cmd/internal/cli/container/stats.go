package container

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// statsInterval is how often the table and the list of containers are refreshed.
const statsInterval = 500 * time.Millisecond

type statsOptions struct {
	all, once, noTrunc bool
	format             string
	footer             string // below each frame of the stream
}

func newStatsCommand(c *console.Console) *cobra.Command {
	var o statsOptions
	cmd := &cobra.Command{
		Use:               "stats [OPTIONS] [CONTAINER...]",
		Short:             "Display a live stream of container(s) resource usage statistics",
		Example:           "  minictl stats\n  minictl stats --no-stream web1",
		ValidArgsFunction: complete.Containers(c, false), DisableFlagsInUseLine: true,
	}

	o.addFlags(cmd.Flags())
	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, refs []string) error {
		for _, ref := range refs { // report a wrong name before drawing
			if _, err := cl.ContainerInspect(ctx, ref, client.ContainerInspectOptions{}); err != nil {
				return err
			}
		}

		note := ""
		if len(refs) == 0 && o.format == "" {
			note = c.PartialNote(ctx, cl, "containers", "minictl compose stats, or minictl --node HOST stats", runningElsewhere)
		}
		if !o.once && c.Out.IsTerminal() { // the first frame would erase it
			o.footer, note = note, ""
		}
		fmt.Fprint(c.Err, note)

		return runStats(ctx, cl, c, refs, o)
	})
	return cmd
}

func (o *statsOptions) addFlags(fs *pflag.FlagSet) {
	fs.BoolVarP(&o.all, "all", "a", false, "Show all containers (default shows just running)")
	fs.BoolVar(&o.once, "no-stream", false, "Disable streaming stats and only pull the first result")
	fs.BoolVar(&o.noTrunc, "no-trunc", false, "Do not truncate output")
	fs.StringVar(&o.format, "format", "", console.FormatHelp)
}

// AddStatsFlags gives another command the flags of stats. It returns the function that shows a client's containers by them.
func AddStatsFlags(fs *pflag.FlagSet, c *console.Console) func(context.Context, StatsClient) error {
	var o statsOptions
	o.addFlags(fs)
	return func(ctx context.Context, cl StatsClient) error { return runStats(ctx, cl, c, nil, o) }
}

// StatsClient is what stats needs of the daemon.
type StatsClient interface {
	listClient
	ContainerStats(ctx context.Context, id string, o client.ContainerStatsOptions) (client.ContainerStatsResult, error)
}

func runStats(ctx context.Context, cl StatsClient, c *console.Console, refs []string, o statsOptions) error {
	out := c.Out
	o.format = cmp.Or(o.format, c.Config().StatsFormat, formatter.TableFormatKey)
	b := &board{cl: cl, stream: !o.once, rows: map[string]container.StatsResponse{}}

	ctx, cancel := context.WithCancel(ctx)
	defer b.followers.Wait()
	defer cancel()

	if err := b.follow(ctx, refs, o.all); err != nil {
		return err
	}
	if o.once {
		b.followers.Wait()
		return b.draw(out, o)
	}

	for range wait.Every(ctx, statsInterval) {
		var frame bytes.Buffer
		if err := b.draw(&frame, o); err != nil {
			return err
		}
		frame.WriteString(o.footer)

		// Overwrite the screen line by line instead of clearing it, to avoid flicker.
		if _, err := fmt.Fprintf(out, "\x1b[H%s\x1b[J", bytes.ReplaceAll(frame.Bytes(), []byte("\n"), []byte("\x1b[K\n"))); err != nil {
			return err
		}
		if err := b.follow(ctx, refs, o.all); err != nil {
			return err
		}
	}
	return nil
}

// board holds the latest sample of each displayed container.
type board struct {
	cl        StatsClient
	stream    bool
	followers sync.WaitGroup

	mu    sync.Mutex
	order []string // names or IDs, in display order
	rows  map[string]container.StatsResponse
}

// follow starts reading statistics for new containers and drops those that are gone. Containers in refs always stay.
func (b *board) follow(ctx context.Context, refs []string, all bool) error {
	want := refs
	if len(refs) == 0 {
		res, err := b.cl.ContainerList(ctx, client.ContainerListOptions{All: all})
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		for _, i := range res.Items {
			want = append(want, i.ID)
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	for _, ref := range want {
		if !slices.Contains(b.order, ref) {
			b.followers.Go(func() { b.read(ctx, ref) })
		}
	}

	for _, ref := range b.order {
		if !slices.Contains(want, ref) {
			delete(b.rows, ref)
		}
	}

	b.order = slices.Clone(want)
	return nil
}

// read stores samples until the stream or ctx ends.
func (b *board) read(ctx context.Context, ref string) {
	res, err := b.cl.ContainerStats(ctx, ref, client.ContainerStatsOptions{Stream: b.stream, IncludePreviousSample: !b.stream})
	if err != nil {
		return // removed meanwhile: its row stays empty until the list leaves it out
	}
	defer res.Body.Close()

	dec := json.NewDecoder(res.Body)
	for {
		var s container.StatsResponse
		if dec.Decode(&s) != nil {
			return
		}
		b.mu.Lock()
		b.rows[ref] = s
		b.mu.Unlock()
	}
}

func (b *board) draw(out io.Writer, o statsOptions) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	format := formatter.Format(o.format)
	if o.format == formatter.TableFormatKey {
		format = statsTable
	}

	ctx := formatter.Context{Output: out, Format: format, Trunc: !o.noTrunc}
	return console.WriteRows(ctx, statsHeader(), b.order, func(ref string) *statsRow {
		return &statsRow{ref: ref, s: b.rows[ref], trunc: !o.noTrunc}
	})
}
