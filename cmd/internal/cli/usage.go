package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// exitUsage is docker's code for a bad flag of any command.
const exitUsage = 125

// refuseUnknown makes every command group reject unknown subcommands in one line, and print its help if given none.
func refuseUnknown(cmd *cobra.Command) {
	if !console.IsGroup(cmd) {
		return
	}

	cmd.Args, cmd.DisableFlagsInUseLine = cobra.ArbitraryArgs, true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return unknownCommand(cmd, args[0])
	}

	if cmd.SuggestionsMinimumDistance == 0 {
		cmd.SuggestionsMinimumDistance = 2
	}

	for _, sub := range cmd.Commands() {
		refuseUnknown(sub)
	}
}

// counterparts says what stands for the commands that people know from elsewhere, and that no similar name would find.
var counterparts = map[string]string{
	"minictl swarm":          "use 'minictl cluster', which has init, join, token and leave",
	"minictl up":             "use 'minictl deploy', or 'minictl compose up'",
	"minictl down":           "use 'minictl compose down'",
	"minictl status":         "use 'minictl cluster status'",
	"minictl rollback":       "use 'minictl stack rollback STACK'",
	"minictl scale":          "use 'minictl service scale SERVICE=REPLICAS'",
	"minictl service run":    "use 'minictl service exec' for a replica that runs, or 'minictl compose run' for a new container",
	"minictl service stop":   "use 'minictl compose stop', or 'minictl service scale SERVICE=0'",
	"minictl service start":  "use 'minictl compose start', or 'minictl service scale SERVICE=1'",
	"minictl service stats":  "use 'minictl compose stats'",
	"minictl service status": "use 'minictl service ps SERVICE'",
	"minictl route add":      "use 'minictl service update --route-add HOST:PORT SERVICE', or x-routes in a compose file",
	"minictl route create":   "use 'minictl service update --route-add HOST:PORT SERVICE', or x-routes in a compose file",
	"minictl route rm":       "use 'minictl service update --route-rm HOST SERVICE'",
	"minictl route inspect":  "use 'minictl route ls --format json', or 'minictl doctor HOST'",
	"minictl stack restart":  "use 'minictl compose -p STACK restart'",
	"minictl stack status":   "use 'minictl compose -p STACK ps'",
}

// unknownCommand returns a one-line error that suggests a similar command.
func unknownCommand(cmd *cobra.Command, name string) error {
	instead := fmt.Sprintf("see '%s --help'", cmd.CommandPath())
	s := cmd.SuggestionsFor(name)
	if near := typo.Nearest(name, s); near != "" {
		s = []string{near}
	}
	if len(s) > 0 {
		path := cmd.CommandPath() + " "
		instead = fmt.Sprintf("did you mean '%s'?", path+strings.Join(s, "' or '"+path))
	}

	instead = cmp.Or(counterparts[cmd.CommandPath()+" "+name], instead)
	return fmt.Errorf("unknown command %q: %s", strings.TrimPrefix(cmd.CommandPath()+" "+name, "minictl "), instead)
}

// flagError adds a suggestion and docker's exit code to a flag error.
func flagError(cmd *cobra.Command, err error) error {
	if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 { // the flag is that of a command which does not exist
		return unknownCommand(cmd, cmd.Flags().Arg(0))
	}

	instead := fmt.Sprintf("see '%s --help'", cmd.CommandPath())
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && unknown.GetSpecifiedShortnames() == "" {
		if near := nearestFlag(cmd, unknown.GetSpecifiedName()); near != "" {
			instead = fmt.Sprintf("did you mean '--%s'? %s", near, instead)
		}
	}
	what := err.Error()
	if number := (*strconv.NumError)(nil); errors.As(err, &number) { // drop strconv's function name and the repeated value
		what = strings.Replace(what, number.Error(), number.Err.Error(), 1)
	}
	return console.Exit(exitUsage, fmt.Errorf("%s: %s: %s", console.Name(cmd), what, instead))
}

// nearestFlag returns the visible flag closest to name, or "" if none is close.
func nearestFlag(cmd *cobra.Command, name string) string {
	var shown []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			shown = append(shown, f.Name)
		}
	})
	return typo.Nearest(name, shown)
}

// usage returns the help template for a terminal width. A width of 0 means 80, as in docker.
func usage(width uint) string {
	return strings.ReplaceAll(usageTemplate, "WIDTH", strconv.Itoa(int(cmp.Or(width, 80))))
}

// usageTemplate is cobra's, without its second usage line and with our words.
const usageTemplate = `Usage:  {{.UseLine}}
{{- if .Aliases}}

Aliases:
  {{.NameAndAliases}}
{{- end}}
{{- if .HasExample}}

Examples:
{{.Example}}
{{- end}}
{{- $cmds := .Commands}}
{{- range $group := .Groups}}

{{.Title}}
{{- range $cmds}}{{if and (eq .GroupID $group.ID) .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}
{{- end}}
{{- if and .HasAvailableSubCommands (not .Groups)}}

Commands:
{{- range $cmds}}{{if .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}
{{- end}}
{{- if .HasAvailableLocalFlags}}

Options:
{{.LocalFlags.FlagUsagesWrapped WIDTH | trimTrailingWhitespaces}}
{{- end}}
{{- if .HasAvailableInheritedFlags}}

Global Options:
{{.InheritedFlags.FlagUsagesWrapped WIDTH | trimTrailingWhitespaces}}
{{- end}}
{{- if .HasAvailableSubCommands}}

Run '{{.CommandPath}} COMMAND --help' for more information on a command.
{{- end}}
`
