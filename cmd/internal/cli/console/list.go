package console

import (
	"bytes"
	"cmp"
	"io"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/spf13/pflag"
)

// FormatHelp documents --format of the listings.
const FormatHelp = `Format output: 'table', 'table TEMPLATE', 'json', or a Go template such as '{{.ID}} {{.Name}}'`

// ListOptions are the flags that the ls commands share.
type ListOptions struct {
	Quiet, NoTrunc bool
	Format         string
	Filter         opts.FilterOpt
}

// AddFlags registers --quiet, --format and --filter. Commands that have --no-trunc register it themselves.
func (o *ListOptions) AddFlags(fs *pflag.FlagSet, quietHelp, filterHelp string) {
	o.Filter = opts.NewFilterOpt()
	fs.BoolVarP(&o.Quiet, "quiet", "q", false, quietHelp)
	fs.StringVar(&o.Format, "format", "", FormatHelp)
	fs.VarP(&o.Filter, "filter", "f", filterHelp)
}

// AddNoTrunc registers --no-trunc for a list whose only shortening is that of [Console.Table].
func (o *ListOptions) AddNoTrunc(fs *pflag.FlagSet) {
	fs.BoolVar(&o.NoTrunc, "no-trunc", false, "Do not truncate the table to the terminal's width")
}

// List calls list with the format to print in: that of --format, else the one configured in config.json, else "table".
// As in docker, --quiet ignores the configured format. The default table goes through [Console.Table], which may drop the
// optional columns. list must print with [WriteRows] or [ForList].
func (c *Console) List(o ListOptions, configured string, list func(out io.Writer, format string) error, optional ...string) error {
	format := o.Format
	if format == "" && !o.Quiet {
		format = configured
	}
	if format != "" || o.NoTrunc || o.Quiet || !c.Out.IsTerminal() {
		return list(c.Out, cmp.Or(format, formatter.TableFormatKey))
	}

	var cells cellBuffer
	if err := list(&cells, formatter.TableFormatKey); err != nil {
		return err
	}

	var rows [][]string
	for line := range strings.SplitSeq(strings.TrimSuffix(cells.String(), "\n"), "\n") {
		rows = append(rows, strings.Split(line, cellSeparator))
	}
	return c.Table(rows, false, optional...)
}

// cellBuffer is the output that List gives to list if the table must fit a terminal.
type cellBuffer struct{ bytes.Buffer }

// cellSeparator is ASCII's unit separator. Docker's formatter would replace a tab with padding.
const cellSeparator = "\x1f"

// ForList prepares a context of docker's formatter whose Output came from [Console.List], so that List gets separate cells.
func ForList(f formatter.Context) formatter.Context {
	if _, wantsCells := f.Output.(*cellBuffer); wantsCells {
		f.Format = formatter.Format(strings.NewReplacer("\t", cellSeparator, `\t`, cellSeparator).Replace(string(f.Format)))
	}
	return f
}

// WriteRows prints one row for each item through docker's formatter.
func WriteRows[T any, Row formatter.SubContext](f formatter.Context, header Row, items []T, row func(T) Row) error {
	f = ForList(f)
	return f.Write(header, func(write func(formatter.SubContext) error) error {
		for _, item := range items {
			if err := write(row(item)); err != nil {
				return err
			}
		}
		return nil
	})
}
