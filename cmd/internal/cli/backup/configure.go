package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

type settingOptions struct {
	passwordFile string
	envFiles     []string
	options      []string
	policy       api.BackupPolicy
	force        bool
}

func (o *settingOptions) addFlags(flags *pflag.FlagSet) {
	keep := &o.policy.Keep
	flags.StringVar(&o.passwordFile, "password-file", "", "File with the repository's password, or - for standard input")
	flags.StringArrayVar(&o.envFiles, "env-file", nil, "File with variables for restic, such as AWS_ACCESS_KEY_ID")
	flags.StringArrayVarP(&o.options, "option", "o", nil, "Extended option of restic, such as s3.region=eu-west-1")
	flags.Var((*duration.Flag)(&o.policy.Every), "every", "Interval between backups, or 0 for no schedule")
	flags.IntVar(&keep.Last, "keep-last", keep.Last, "Number of most recent backups to keep")
	flags.IntVar(&keep.Daily, "keep-daily", keep.Daily, "Number of daily backups to keep")
	flags.IntVar(&keep.Weekly, "keep-weekly", keep.Weekly, "Number of weekly backups to keep")
	flags.IntVar(&keep.Monthly, "keep-monthly", keep.Monthly, "Number of monthly backups to keep")
	flags.BoolVar(&keep.All, "keep-all", false, "Never remove a backup, as an append-only repository requires")
	console.AddForceFlag(flags, &o.force)
}

// applyTo returns a policy with the changes that the user has typed.
func (o *settingOptions) applyTo(policy api.BackupPolicy, flags *pflag.FlagSet) *api.BackupPolicy {
	setCount := func(name string, count *int, typed int) {
		if flags.Changed(name) {
			*count = typed
			policy.Keep.All = false
		}
	}
	setCount("keep-last", &policy.Keep.Last, o.policy.Keep.Last)
	setCount("keep-daily", &policy.Keep.Daily, o.policy.Keep.Daily)
	setCount("keep-weekly", &policy.Keep.Weekly, o.policy.Keep.Weekly)
	setCount("keep-monthly", &policy.Keep.Monthly, o.policy.Keep.Monthly)
	if flags.Changed("keep-all") {
		policy.Keep.All = o.policy.Keep.All
	}
	if flags.Changed("every") {
		policy.Every = o.policy.Every
	}
	return &policy
}

func newInitCommand(c *console.Console) *cobra.Command {
	o := settingOptions{policy: api.DefaultBackupPolicy()}
	cmd := &cobra.Command{
		Use:   "init [OPTIONS] [REPOSITORY]",
		Short: "Choose the restic repository for regular backups",
		Long: `Choose the restic repository for regular backups, and create it if it does not
exist. The command first shows the sizes of the volumes and images that backups
will have. On a terminal, it then asks.

The password file and the env files are read once, on this machine. The managers
store their contents encrypted. An env file may also set RESTIC_REPOSITORY and
RESTIC_PASSWORD.`,
		Example: `  minictl backup init s3:https://s3.example.com/shop --env-file backup.env
  minictl backup init sftp:backup@nas.example.com:shop --password-file pw --every 6h`,
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
	}
	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		spec, err := o.readCredentials(c.In)
		if err != nil {
			return err
		}
		if len(args) > 0 {
			spec.Repository = args[0]
		}
		if spec.Repository == "" {
			return errors.New("no repository is named:\n    minictl backup init REPOSITORY --password-file FILE")
		}
		if spec.Password == "" {
			if spec.Password, err = askPassword(ctx, c); err != nil {
				return err
			}
		}

		// A repeated init must not put the defaults in place of a longer retention.
		daemon := clusterapi.New(cl)
		spec.Policy = &o.policy
		present, err := daemon.BackupStatus(ctx)
		if err == nil {
			spec.Policy = o.applyTo(present.BackupPolicy, cmd.Flags())
		}

		if location, _ := api.RedactRepository(spec.Repository); location != present.Repository {
			if err := confirmContents(ctx, c, daemon, o.force); err != nil {
				return err
			}
		}
		return configure(ctx, c, daemon, spec)
	})
	o.addFlags(cmd.Flags())
	return cmd
}

func newUpdateCommand(c *console.Console) *cobra.Command {
	var o settingOptions
	cmd := &cobra.Command{
		Use:                   "update [OPTIONS]",
		Short:                 "Change the interval, the retention or the credentials",
		Example:               "  minictl backup update --every 6h --keep-daily 30\n  minictl backup update --env-file new-keys",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
	}
	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
		spec, err := o.readCredentials(c.In)
		if err != nil {
			return err
		}
		daemon := clusterapi.New(cl)
		present, err := daemon.BackupStatus(ctx)
		if err != nil {
			return err
		}
		location, urlPassword := api.RedactRepository(spec.Repository)
		if location != "" && location != present.Repository {
			return errors.New("the env file sets RESTIC_REPOSITORY, which only init changes:\n    minictl backup init --env-file FILE")
		}
		spec.Repository = ""
		spec.URLPassword = urlPassword
		spec.Policy = o.applyTo(present.BackupPolicy, cmd.Flags())
		return configure(ctx, c, daemon, spec)
	})
	o.addFlags(cmd.Flags())

	// Scripts may have these flags, which have no effect.
	cmd.Flags().Bool("everything", false, "")
	for _, name := range []string{"everything", "force", "yes"} {
		cmd.Flags().Lookup(name).Hidden = true
	}
	return cmd
}

func configure(ctx context.Context, c *console.Console, daemon *clusterapi.Client, spec api.BackupSpec) error {
	progress, err := daemon.BackupConfigure(ctx, spec)
	if err != nil {
		return err
	}
	if err := volume.Follow(c, progress, "repeat the command"); err != nil {
		return err
	}
	fmt.Fprintf(c.Out, "Backups are taken %s. Kept: %s.\n", describeInterval(spec.Policy.Every), describeKeep(spec.Policy.Keep))
	return nil
}

func askPassword(ctx context.Context, c *console.Console) (string, error) {
	if !c.In.IsTerminal() {
		return "", errors.New("the repository needs a password: add --password-file FILE")
	}
	password, err := c.AskSecret(ctx, c.Err, "Password of the repository: ")
	if err != nil {
		return "", err
	}
	repeated, err := c.AskSecret(ctx, c.Err, "Repeat it: ")
	if err == nil && repeated != password {
		err = errors.New("the passwords differ")
	}
	return password, err
}
