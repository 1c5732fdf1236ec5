// Package backup implements the minictl backup commands.
package backup

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
)

var errDeclined = errors.New("nothing was changed")

// NewCommand returns the minictl backup command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup COMMAND",
		Short: "Manage off-site backups of volumes, stacks and images, with restic",
		Example: `  minictl backup init s3:https://s3.example.com/shop --env-file backup.env
  minictl backup status
  minictl backup restore`,
	}
	cmd.AddCommand(newInitCommand(c), newUpdateCommand(c), newStatusCommand(c), newDisableCommand(c),
		newNowCommand(c), newListCommand(c), newRemoveCommand(c), newCheckCommand(c), newRestoreCommand(c))
	return cmd
}

func newNowCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:               "now",
		Aliases:           []string{"create"},
		Short:             "Take a backup now",
		Example:           "  minictl backup now",
		Args:              console.NoArgs,
		ValidArgsFunction: complete.None,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			progress, err := clusterapi.New(cl).BackupCreate(ctx)
			if err != nil {
				return err
			}
			return volume.Follow(c, progress, "minictl backup ls shows whether the backup was taken")
		}),
	}
}

func newCheckCommand(c *console.Console) *cobra.Command {
	var req api.BackupCheckRequest
	cmd := &cobra.Command{
		Use:                   "check [OPTIONS]",
		Short:                 "Check the backups for damage by reading them",
		Example:               "  minictl backup check\n  minictl backup check --read-data-subset 10%",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			progress, err := clusterapi.New(cl).BackupCheck(ctx, req)
			if err != nil {
				return err
			}
			return volume.Follow(c, progress, "repeat the command")
		}),
	}
	cmd.Flags().StringVar(&req.Subset, "read-data-subset", "", "Read only a part of the data, such as 10%, 1/5 or 500M")
	return cmd
}

func newRemoveCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:                   "rm [OPTIONS] BACKUP [BACKUP...]",
		Aliases:               []string{"remove"},
		Short:                 "Remove one or more backups from the repository",
		Example:               "  minictl backup rm 3f9c1a7be204",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, ids []string) error {
			if ok, err := c.Confirm(ctx, force, "This removes for good: "+strings.Join(ids, ", ")+"."); !ok {
				return cmp.Or(err, errDeclined)
			}
			progress, err := clusterapi.New(cl).BackupRemove(ctx, api.BackupRemoveRequest{IDs: ids})
			if err != nil {
				return err
			}
			return volume.Follow(c, progress, "minictl backup ls shows what is left")
		}),
	}
	console.AddForceFlag(cmd.Flags(), &force)
	return cmd
}

func newDisableCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:                   "disable [OPTIONS]",
		Short:                 "Turn backups off, and forget the repository's credentials",
		Example:               "  minictl backup disable",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			daemon := clusterapi.New(cl)
			status, err := daemon.BackupStatus(ctx)
			if err != nil {
				return err
			}
			warning := "This ends the backups, and the cluster forgets the password of " + status.Repository + "."
			if ok, err := c.Confirm(ctx, force, warning); !ok {
				return cmp.Or(err, errDeclined)
			}
			if err := daemon.BackupDisable(ctx); err != nil {
				return err
			}
			c.Say("No more backups are taken. Those in " + status.Repository + " stay.")
			return nil
		}),
	}
	console.AddForceFlag(cmd.Flags(), &force)
	return cmd
}

// stamp returns a time in a form that --at takes.
func stamp(t time.Time) string { return t.Local().Format(time.RFC3339) }

func ago(t time.Time) string { return strings.ToLower(units.HumanDuration(time.Since(t))) + " ago" }
