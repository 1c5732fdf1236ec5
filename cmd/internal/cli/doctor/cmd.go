// Package doctor has the command that says why hosts and containers do not reach each other, and what to type.
package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"github.com/docker/cli/cli/streams"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// The exit codes, as scripts read them.
const (
	exitWarning = 1
	exitError   = 2
)

// NewCommand gives minictl doctor.
func NewCommand(c *console.Console) *cobra.Command {
	var asJSON, fix bool
	var bundle string
	var req api.DoctorRequest
	cmd := &cobra.Command{
		Use:   "doctor [OPTIONS] [CONTAINER CONTAINER[:PORT]]",
		Short: "Say why hosts and containers do not reach each other, and what to type",
		Long: `Every host sends packets to every other, on the ports that the cluster uses, and the other end tells what came. What is wrong is
named with its cause and the command that cures it. With two containers, a packet is followed from the first to the second, or to a port
of it.

Nothing is changed without --fix. The exit status is 0 if nothing is wrong, 1 after warnings, and 2 if something does not work.`,
		Example: `  minictl doctor
  minictl doctor bbox2 bbox1
  minictl doctor bbox2 bbox1:5432
  minictl doctor --host 192.168.66.12`,
		Args:                  console.Between(0, 2),
		ValidArgsFunction:     complete.First(2, complete.Containers(c, false)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			switch {
			case len(args) == 1:
				return console.Exit(exitError, fmt.Errorf("from %s to where? name a second container", args[0]))
			case len(args) == 2 && req.Host != "":
				return console.Exit(exitError, errors.New("--host is about hosts: leave the containers out"))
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
				return print(c.Out, report)
			}

			write(c.Out, report, req)
			if fix {
				return repair(ctx, c, report)
			}
			return exitCode(report)
		}),
	}

	fs := cmd.Flags()
	fs.BoolVar(&asJSON, "json", false, "Print all that was found as JSON")
	fs.BoolVar(&fix, "fix", false, "Run the cures of this host that can be undone, after a question for each")
	fs.StringVar(&bundle, "report", "", "Pack the findings, and the state of cluster and host, into a `file` (.tgz) for somebody who helps")
	fs.StringVar(&req.Host, "host", "", "Say whether this host and the one at an `address` could be in one cluster")
	return cmd
}

// repair types the cures of this host, each after a question.
func repair(ctx context.Context, c *console.Console, report api.DoctorReport) error {
	if !strings.HasPrefix(c.Host(), "unix://") {
		return console.Exit(exitError, fmt.Errorf("--fix works on the daemon's own host, and %s is another", c.Host()))
	}

	for _, f := range report.Findings {
		if f.Cure == "" || f.Undo == "" || f.On != report.Self {
			continue
		}

		yes, err := c.Confirm(ctx, false, fmt.Sprintf("\nThis will be typed here:\n\n    %s\n\nIt is taken back by:\n\n    %s\n", f.Cure, f.Undo))
		if err != nil {
			return console.Exit(exitError, err)
		}
		if !yes {
			continue
		}

		sh := exec.CommandContext(ctx, "sh", "-c", f.Cure)
		sh.Stdout, sh.Stderr = c.Out, c.Err
		if err := sh.Run(); err != nil {
			return console.Exit(exitError, fmt.Errorf("%s: %w", f.Cure, err))
		}
		fmt.Fprintln(c.Out, "Done. minictl doctor looks again.")
	}
	return exitCode(report)
}

// print is for programs, which read the exit status as people do.
func print(out io.Writer, report api.DoctorReport) error {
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

// write prints what was looked at, and then each cause with its cure.
func write(out *streams.Out, report api.DoctorReport, req api.DoctorRequest) {
	_, w := out.GetTtySize()
	width := int(w)
	longest := 0
	for _, s := range report.Steps {
		longest = max(longest, len(s.What))
	}

	for _, s := range report.Steps {
		line := fmt.Sprintf("%-*s  %s", longest, s.What, s.Result)
		if s.Detail != "" {
			line += ": " + s.Detail
		}
		fmt.Fprintln(out, line)
	}

	if len(report.Steps) > 0 {
		fmt.Fprintln(out)
	}
	if len(report.Findings) == 0 {
		fmt.Fprintln(out, wrap(well(report, req), width))
	}

	for i, f := range report.Findings {
		if i > 0 {
			fmt.Fprintln(out)
		}
		fmt.Fprintln(out, wrap(f.Cause, width))
		if f.Advice != "" {
			fmt.Fprintln(out, wrap(f.Advice, width))
		}
		if f.Cure != "" {
			fmt.Fprintf(out, "%s\n\n    %s\n", where(f, report.Self), f.Cure)
		}
	}
}

// well is said when nothing is wrong.
func well(report api.DoctorReport, req api.DoctorRequest) string {
	switch {
	case req.Host != "":
		return fmt.Sprintf("Nothing is in the way from here to %s. Type minictl doctor --host there, too, with this host's address: a way can be open in one direction alone.", req.Host)
	case req.From == "" && len(report.Steps) == 0:
		return "Nothing is wrong with this host. It is alone: minictl doctor --host ADDRESS says whether it could be in a cluster with another."
	}
	return "Nothing is wrong."
}

// where says on which host a cure is to be typed.
func where(f api.Finding, self string) string {
	switch f.On {
	case "":
		return "Type:"
	case self:
		return "Type here, on " + self + ":"
	}
	return "Type on " + f.On + ":"
}

// wrap breaks a sentence between words so that it fits a terminal; 0 is no terminal.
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
