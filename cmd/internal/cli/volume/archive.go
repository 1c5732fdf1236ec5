package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newExportCommand(c *console.Console) *cobra.Command {
	var output string
	var force, ofCopy bool
	var ref api.CopyRef
	cmd := &cobra.Command{
		Use:   "export [OPTIONS] VOLUME",
		Short: "Write a volume's contents as a tar archive",
		Long: `Write a volume's contents as a tar archive, as they were at one instant.

If containers write to the volume, its host needs room for a temporary copy,
and pauses them for a moment. On a file server that needs --force, because
other hosts' writers go on.`,
		Example: `  minictl volume export pgdata > pg.tar
  minictl volume export --copy -o pg.tar pgdata`,
		Args: console.Exactly(1),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			volumes := complete.Volumes(c)
			if ofCopy {
				volumes = complete.ClusterVolumes(c)
			}
			return complete.First(1, volumes)(cmd, args, prefix)
		},
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if !ofCopy && ref.Only {
				return errors.New("--only applies to a copy: add --copy")
			}
			if !ofCopy && ref != (api.CopyRef{}) {
				return errors.New("--from and --at select a copy: add --copy")
			}

			return c.WriteTo(output, func() (io.ReadCloser, error) {
				if ofCopy {
					ref.Volume = args[0]
					ref.SkipDamaged = force
					if force {
						c.Warn([]string{"damaged files are left out; minictl volume copies " + ref.Volume + " names them afterwards"})
					}
					archive, err := clusterapi.New(cl).VolumeCopyExport(ctx, ref)
					return download{c.WithProgress(archive), archive}, err
				}

				archive, warnings, err := clusterapi.New(cl).VolumeExport(ctx, args[0], force)
				c.Warn(warnings)
				return download{c.WithProgress(archive), archive}, err
			})
		}),
	}

	addWhichFlags(c, cmd, &ref)
	cmd.Flags().BoolVar(&ofCopy, "copy", false, "Export a copy of the volume, from any host (default: the newest copy)")
	cmd.Flags().BoolVarP(&force, "force", "f", false,
		"Export a volume even if it has moved, or changes meanwhile; with --copy, skip damaged files")
	cmd.Flags().BoolVar(&ref.Only, "only", false, "Export a copy even if another volume with data was mounted inside it")
	cmd.Flags().StringVarP(&output, "output", "o", "", "Write to a file instead of standard output")
	return cmd
}

// download is an archive that the daemon sends.
type download struct {
	from io.Reader
	io.Closer
}

// Read implements io.Reader. A daemon that fails after it has begun to answer can only hang up.
func (d download) Read(b []byte) (int, error) {
	n, err := d.from.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the export broke off, and the archive is incomplete: the volume may have changed, and the daemon's log has the reason")
	}
	return n, err
}

func newImportCommand(c *console.Console) *cobra.Command {
	var input string
	cmd := &cobra.Command{
		Use:                   "import [OPTIONS] VOLUME",
		Short:                 "Fill a new or empty volume from a tar archive",
		Example:               "  minictl volume import pgdata < pg.tar\n  minictl volume import -i pg.tar.gz pgdata",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.First(1, complete.Volumes(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			archive, err := openArchive(c, input)
			if err != nil {
				return err
			}
			defer archive.Close()

			if err := clusterapi.New(cl).VolumeImport(ctx, args[0], nil, c.WithProgress(archive)); err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.Out, args[0])
			return err
		}),
	}

	cmd.Flags().StringVarP(&input, "input", "i", "", "Read from a file instead of standard input")
	return cmd
}

func openArchive(c *console.Console, file string) (io.ReadCloser, error) {
	if file != "" && file != "-" {
		return os.Open(file)
	}
	if c.In.IsTerminal() {
		return nil, errors.New("refusing to read an archive from a terminal: use -i FILE, or redirect it")
	}
	return io.NopCloser(c.In), nil
}
