package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dnsrecords"
)

const notInBackup = "The backup does not include containers, local networks, volumes or images."

// backupClient is what backup needs of the daemon.
type backupClient interface {
	Backup(ctx context.Context) (io.ReadCloser, error)
}

func newBackupCommand(c *console.Console) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "backup [OPTIONS] FILE",
		Short: "Write an encrypted backup of the cluster's state",
		Long: "Write the cluster's state, its certificate authority and this node's key to FILE, encrypted with a passphrase in\n" +
			"the age format. " + notInBackup,
		Example:               "  minictl cluster backup cluster.age\n  minictl cluster backup --passphrase-file /root/phrase /mnt/cluster.age",
		Args:                  console.Exactly(1),
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			return runBackup(ctx, cl, c, args[0], from)
		}),
	}

	passphraseFlag(cmd, &from)
	return cmd
}

func passphraseFlag(cmd *cobra.Command, from *string) {
	cmd.Flags().StringVar(from, "passphrase-file", "",
		"Read the passphrase from the first line of a file (default: prompt, or read standard input)")
}

// runBackup contacts the daemon first, so that a refusal comes before the passphrase prompt.
func runBackup(ctx context.Context, cl backupClient, c *console.Console, file, from string) error {
	plain, err := cl.Backup(ctx)
	if err != nil {
		return err
	}
	defer plain.Close()

	phrase, err := passphrase(ctx, c, from, true)
	if err != nil {
		return err
	}

	var sealed bytes.Buffer
	w, err := seal(&sealed, phrase, scryptWork)
	if err != nil {
		return err
	}

	if _, err := io.Copy(w, plain); err != nil {
		return fmt.Errorf("read the daemon's answer: %w", err)
	}
	if err := w.Close(); err != nil {
		return err
	}

	size := units.HumanSize(float64(sealed.Len()))
	if err := c.WriteTo(file, func() (io.ReadCloser, error) { return io.NopCloser(&sealed), nil }); err != nil {
		return err
	}

	fmt.Fprintf(c.Err, "Wrote the cluster to %s (%s). Anyone with this file and its passphrase can act as the cluster.\n%s\n",
		file, size, notInBackup)
	return nil
}

// restoreClient is what restore needs of the daemon.
type restoreClient interface {
	statusClient
	RestorePlan(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestorePlan, error)
	Restore(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestoreResponse, error)
}

func newRestoreCommand(c *console.Console) *cobra.Command {
	var req api.ClusterRestoreRequest
	var dryRun, yes bool
	var from string
	cmd := &cobra.Command{
		Use:   "restore [OPTIONS] FILE",
		Short: "Restore a cluster from a backup onto this host",
		Long: "Restore a cluster from a backup. This host must not be in a cluster. It takes the identity of the node that wrote\n" +
			"the backup, and becomes the leader.\n\n" +
			"The other nodes are listed as missing. To bring one back, run minictl cluster accept here and minictl cluster rejoin\n" +
			"on that host. One that joined after the backup needs minictl cluster rejoin --token instead.",
		Example:               "  minictl cluster restore cluster.age\n  minictl cluster restore --advertise-addr eth0 cluster.age < phrase",
		Args:                  console.Exactly(1),
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			plain, err := readBackup(ctx, c, args[0], from)
			if err != nil {
				return err
			}
			if dryRun {
				return printRestorePlan(ctx, cl, c, plain, req)
			}
			if err := runRestore(ctx, cl, c, plain, req); err != nil {
				return err
			}
			_, err = dnsrecords.OfferTakeOver(ctx, cl, c, yes)
			return err
		}),
	}

	fs := cmd.Flags()
	fs.StringVar(&req.AdvertiseAddr, "advertise-addr", "",
		"Address or interface advertised to other hosts (default: the one in the backup, or that of the default route)")
	listenFlag(cmd, &req.ListenAddr)
	fs.StringVar(&req.DataPathAddr, "data-path-addr", "",
		"Address or interface for container traffic (default: --advertise-addr)")
	encryptFlag(cmd, &req.Encrypt, encryptUsage+"; false allows plain text on public addresses (default: as in the backup)")
	console.AddDryRunFlag(fs, &dryRun)
	fs.BoolVarP(&yes, "yes", "y", false, "Do not ask about the DNS records, and leave them as they are")
	passphraseFlag(cmd, &from)
	return cmd
}

// readBackup asks for the passphrase, unless from names a file that has it, and returns the decrypted backup.
func readBackup(ctx context.Context, c *console.Console, file, from string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	phrase, err := passphrase(ctx, c, from, false)
	if err != nil {
		return nil, err
	}

	plain, err := unseal(f, phrase)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return plain, nil
}

// printRestorePlan has the daemon check the backup, and says what a restore would do.
func printRestorePlan(ctx context.Context, cl restoreClient, c *console.Console, plain []byte, req api.ClusterRestoreRequest) error {
	plan, err := cl.RestorePlan(ctx, req, bytes.NewReader(plain))
	if err != nil {
		return err
	}

	text := fmt.Sprintf("This host becomes node %s (%s) at %s, of the cluster as it was %s (%s ago).", plan.NodeName, plan.NodeID, plan.Addr,
		plan.Made.Local().Format(time.DateTime), strings.ToLower(units.HumanDuration(time.Since(plan.Made))))
	if len(plan.Missing) > 0 {
		text += "\nMissing until they are accepted and rejoin: " + strings.Join(plan.Missing, ", ") + "."
	}
	c.PrintDryRun(text)
	return nil
}

// runRestore restores the backup and explains how to bring the other hosts back.
func runRestore(ctx context.Context, cl restoreClient, c *console.Console, plain []byte, req api.ClusterRestoreRequest) error {
	res, err := cl.Restore(ctx, req, bytes.NewReader(plain))
	if err != nil {
		return err
	}

	fmt.Fprintf(c.Out, "This host is node %s (%s) of the cluster as it was %s, in epoch %s.\n", res.NodeName, res.NodeID,
		res.Made.Local().Format("2006-01-02 15:04:05"), res.Epoch)
	writeNotice(c.Out, res.Notice)
	if len(res.Missing) > 0 {
		fmt.Fprintf(c.Out, "Missing: %s. To bring these hosts back, run minictl cluster accept %s here,\n"+
			"then minictl cluster rejoin on each. If a host is no longer in a cluster, run minictl node rm NODE here,\n"+
			"then join it with the command that minictl cluster token prints.\n"+
			"Hosts removed since the backup still know the CA key: replace it with minictl cluster ca rotate.\n",
			strings.Join(res.Missing, ", "), strings.Join(res.Missing, " "))

		st, _ := cl.Status(ctx) // only for the roles
		warnOfOldRoles(c.Out, st)
	}

	fmt.Fprintln(c.Out, "A host that joined after the backup returns with minictl cluster rejoin --token TOKEN ADDRESS.\n"+
		"minictl cluster token prints both, for a worker with --role worker.")
	return nil
}

// warnOfOldRoles names the other hosts to which a restored backup gives the cluster's keys.
func warnOfOldRoles(w io.Writer, st api.ClusterStatus) {
	var names []string
	for _, n := range st.Nodes {
		if n.ID != st.Self && n.NodeRole != api.RoleWorker {
			names = append(names, n.Name)
		}
	}

	if len(names) > 0 {
		fmt.Fprintf(w, "Roles are as in the backup. Each of these returns as a manager, with all keys: %s.\n"+
			"If one was demoted since, run minictl node demote NODE before you accept it.\n", strings.Join(names, ", "))
	}
}
