// Package doctor implements minictl doctor, which explains why hosts, containers or services cannot reach each other.
package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Exit codes for the worst finding.
const (
	exitWarning = 1
	exitError   = 2
)

// NewCommand returns the doctor command.
func NewCommand(c *console.Console) *cobra.Command {
	var asJSON, fix, yes bool
	var bundle string
	var req api.DoctorRequest
	cmd := &cobra.Command{
		Use:   "doctor [OPTIONS] [[FROM] TO[:PORT] | URL]",
		Short: "Diagnose why hosts or containers cannot reach each other",
		Long: `Every host probes every other on the ports that the cluster uses. Each problem
is reported with its cause and the command that fixes it. The problems in
minictl cluster status are included, even if doctor cannot find their cause.

Given two containers or services, doctor traces a packet from the first to the
second, or to one of its ports. Given one service, it connects to the service's
published ports on every host. Given a route's name or URL, it checks DNS,
ports 80 and 443, the certificate and the replicas.

Without arguments, each host also starts and removes one trial container.
Nothing is changed without --fix. The exit status is 0 if nothing is wrong,
1 if there are warnings, and 2 if something is broken.`,
		Example: `  minictl doctor
  minictl doctor bbox2 bbox1
  minictl doctor bbox2 bbox1:5432
  minictl doctor web:8080
  minictl doctor shop.example.com
  minictl doctor --host 192.168.66.12`,
		Args:                  console.Between(0, 2),
		ValidArgsFunction:     complete.First(2, complete.Containers(c, false)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			switch {
			case len(args) > 0 && req.Host != "":
				return console.Exit(exitError, errors.New("--host cannot be combined with container names"))
			case req.Encrypt && req.Host == "":
				return console.Exit(exitError, errors.New("--encrypt needs --host; to encrypt this cluster, run minictl cluster update --encrypt"))
			case len(args) == 1:
				req.To = args[0]
			case len(args) == 2:
				req.From, req.To = args[0], args[1]
			}

			d := clusterapi.New(cl)
			report, err := d.Doctor(ctx, req)
			if err != nil {
				return console.Exit(exitError, err)
			}

			if bundle != "" {
				if err := c.WriteTo(bundle, func() (io.ReadCloser, error) { return pack(ctx, cl, d, report) }); err != nil {
					return console.Exit(exitError, err)
				}
			}
			if asJSON {
				return writeJSON(c.Out, report)
			}

			Write(c, report, req)
			if fix {
				return repair(ctx, c, report, yes)
			}
			return exitCode(report)
		}),
	}

	fs := cmd.Flags()
	fs.BoolVar(&asJSON, "json", false, "Print the report as JSON")
	fs.BoolVar(&fix, "fix", false, "Apply the reversible fixes on this host, asking before each")
	fs.BoolVarP(&yes, "yes", "y", false, "With --fix, do not ask")
	fs.StringVar(&bundle, "report", "", "Write the findings and the cluster's state to a support bundle `file` (.tgz)")
	fs.StringVar(&req.Host, "host", "", "Check whether this host could form a cluster with the one at `address`")
	fs.BoolVar(&req.Encrypt, "encrypt", false, "With --host, check the ports of an encrypted cluster")
	return cmd
}

// repair runs the reversible cures for this host, asking before each unless yes is set.
func repair(ctx context.Context, c *console.Console, report api.DoctorReport, yes bool) error {
	if !c.Local() {
		return console.Exit(exitError, fmt.Errorf("--fix must be run on the daemon's host, but %s is remote", cmp.Or(c.Daemon.Node, c.Host())))
	}

	for _, f := range report.Findings {
		if f.Cure == "" || f.Undo == "" || f.On != report.Self {
			continue
		}

		plan := fmt.Sprintf("\nThis will run:\n\n    %s\n\nTo undo it:\n\n    %s\n", f.Cure, f.Undo)
		if yes {
			fmt.Fprintln(c.Out, plan)
		}
		isConfirmed, err := c.Confirm(ctx, yes, plan)
		if err != nil {
			return console.Exit(exitError, err)
		}
		if !isConfirmed {
			continue
		}

		sh := exec.CommandContext(ctx, "sh", "-c", f.Cure)
		sh.Stdout, sh.Stderr = c.Out, c.Err
		if err := sh.Run(); err != nil {
			return console.Exit(exitError, fmt.Errorf("%s: %w", f.Cure, err))
		}
		fmt.Fprintln(c.Out, "Done. Run minictl doctor again to check.")
	}
	return exitCode(report)
}

// writeJSON prints the report as JSON and returns the same exit status as the text form.
func writeJSON(out io.Writer, report api.DoctorReport) error {
	e := json.NewEncoder(out)
	e.SetIndent("", "  ")
	if err := e.Encode(report); err != nil {
		return err
	}
	return exitCode(report)
}

func exitCode(report api.DoctorReport) error {
	code := 0
	for _, f := range report.Findings {
		switch f.Severity {
		case api.SeverityError:
			code = exitError
		case api.SeverityWarning:
			code = max(code, exitWarning)
		}
	}
	return console.Exit(code, nil)
}

// write prints the checks, then each finding with its cure.
func write(out *streams.Out, paint func(color, text string) string, report api.DoctorReport, req api.DoctorRequest) {
	_, w := out.GetTtySize()
	width := int(w)
	longest := 0
	for _, s := range report.Steps {
		longest = max(longest, len(s.What))
	}

	colors := map[string]string{api.StepOK: console.Green, api.StepFailed: console.Red, api.StepSkipped: console.Yellow}
	for _, s := range report.Steps {
		line := fmt.Sprintf("%-*s  %s", longest, s.What, paint(colors[s.Result], s.Result))
		if s.Detail != "" {
			line += ": " + s.Detail
		}
		fmt.Fprintln(out, line)
	}

	if len(report.Steps) > 0 {
		fmt.Fprintln(out)
	}
	fine := exitCode(report) == nil
	if fine {
		fmt.Fprintln(out, wrap(allClear(report, req), width))
	}

	for i, f := range report.Findings {
		if i > 0 || fine {
			fmt.Fprintln(out)
		}
		text := problem.Describe(f)
		if !f.IsProblem() {
			text.Title = "Note: " + text.Title
		}

		for _, paragraph := range []string{text.Title, text.Detail, text.Advice} {
			if paragraph != "" {
				fmt.Fprintln(out, wrap(paragraph, width))
			}
		}
		if f.Cure != "" {
			fmt.Fprintf(out, "%s\n\n    %s\n", where(f, report.Self), f.Cure)
		}
	}
}

// allClear returns the message for a report without problems.
func allClear(report api.DoctorReport, req api.DoctorRequest) string {
	switch {
	case slices.ContainsFunc(report.Steps, func(s api.DoctorStep) bool { return s.Result == api.StepSkipped }):
		return "No problem was found, but some checks were skipped."
	case req.Host != "":
		return fmt.Sprintf("Nothing blocks the path from here to %s. "+
			"To check the other direction, run minictl doctor --host there with this host's address.", req.Host)
	case req.To == "" && report.IsSingleHost():
		return "Nothing is wrong with this host. To check whether it could form a cluster with another, run minictl doctor --host ADDRESS."
	}
	return "Nothing is wrong."
}

// where returns the line that introduces a cure and names the host to run it on.
func where(f api.Finding, self string) string {
	switch f.On {
	case "":
		return "Type:"
	case self:
		return "Type here, on " + self + ":"
	}
	return "Type on " + f.On + ":"
}

// wrap breaks s between words to fit width. A width of 0 disables wrapping.
func wrap(s string, width int) string {
	if width == 0 {
		return s
	}

	var lines []string
	line := ""
	for _, word := range strings.Fields(s) {
		if line != "" && len(line)+1+len(word) > width {
			lines, line = append(lines, line), ""
		}
		if line != "" {
			line += " "
		}
		line += word
	}
	return strings.Join(append(lines, line), "\n")
}
