package volume

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"iter"

	"github.com/moby/moby/api/types/jsonstream"
	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/jsonmessage"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

func newMoveCommand(c *console.Console) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "move [OPTIONS] VOLUME [VOLUME...] HOST",
		Short: "Move volumes, and the replicas that use them, to another host",
		Long: `Move volumes to another host. The data is transferred while the replicas run.
Then they stop, the last changes are transferred and verified, and the replicas
start on the new host.

The old host keeps its volume, read-only, until you remove it.`,
		Example:               "  minictl volume move pgdata host3\n  minictl volume move --from host1 pgdata pgwal host3",
		Args:                  console.AtLeast(2),
		ValidArgsFunction:     complete.Then(complete.ClusterVolumes(c), complete.Both(complete.ClusterVolumes(c), complete.Hosts(c))),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			last := len(args) - 1
			progress, err := clusterapi.New(cl).VolumeMove(ctx, api.VolumeMoveRequest{Volumes: args[:last], To: args[last], From: from})
			if err != nil {
				return err
			}
			if err := Follow(c, progress, "the move is completed or undone by itself: repeat the command to be sure"); err != nil {
				return err
			}
			xcopies.WarnOfRisks(ctx, clusterapi.New(cl), c.Err, args[:last])
			return nil
		}),
	}

	cmd.Flags().StringVar(&from, "from", "", "Host to move from, if several have a volume of that name")
	_ = cmd.RegisterFlagCompletionFunc("from", complete.Hosts(c))
	return cmd
}

// Follow prints an operation's progress, and closes it. ifLost says what to do if the messages break off.
func Follow(c *console.Console, progress io.ReadCloser, ifLost string) error {
	defer progress.Close()

	err := jsonmessage.DisplayJSONMessages(printableMessages(progress), c.Out, c.Out.FD(), c.Out.IsTerminal(), nil)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("lost contact with the daemon; " + ifLost)
	}
	return err
}

// printableMessages decodes a daemon's progress, whose texts quote the paths of mounts and files.
func printableMessages(progress io.Reader) iter.Seq2[jsonstream.Message, error] {
	return func(yield func(jsonstream.Message, error) bool) {
		decoder := json.NewDecoder(progress)
		for {
			var message jsonstream.Message
			err := decoder.Decode(&message)
			message.Stream = console.Printable(message.Stream)
			if errors.Is(err, io.EOF) || !yield(message, err) || err != nil {
				return
			}
		}
	}
}
