package env

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/textfile"
)

// maxInput is more than any .env that fits into the cluster, with its comments and in UTF-16.
const maxInput = 16 * api.MaxVariablesSize

func (e *editor) newSetCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "set [OPTIONS] KEY[=VALUE]...",
		Short: "Store variables",
		Long: `Store variables. A KEY without a value is read from standard input, or asked for
at a terminal, which keeps the value out of the shell's history.`,
		Example:           "  minictl env set LOG_LEVEL=debug WORKERS=4\n  openssl rand -hex 32 | minictl env set -p staging SESSION_SECRET",
		Args:              console.AtLeast(1),
		ValidArgsFunction: complete.None,
		RunE:              func(cmd *cobra.Command, args []string) error { return e.set(cmd.Context(), args) },
	}
}

func (e *editor) set(ctx context.Context, args []string) (err error) {
	bare := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.Contains(arg, "=") })
	if len(bare) > 1 && !e.console.In.IsTerminal() {
		return errors.New("standard input holds only one value: write KEY=VALUE, or use minictl env import -")
	}

	values := map[string]string{}
	for _, arg := range args {
		name, value, hasValue := strings.Cut(arg, "=")
		if !hasValue {
			if value, err = e.readValue(ctx, name); err != nil {
				return err
			}
		}
		values[name] = value
	}
	return e.store(ctx, values)
}

func (e *editor) readValue(ctx context.Context, name string) (value string, err error) {
	if e.console.In.IsTerminal() {
		value, err = e.console.AskSecret(ctx, e.console.Err, "Value of "+name+": ")
	} else {
		var text []byte
		if text, err = readLimited(e.console.In); err == nil {
			text, err = textfile.Decode(text)
		}
		value = strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r")
	}

	switch {
	case err != nil:
		return "", fmt.Errorf("read the value of %s: %w", name, err)
	case value == "": // the command before the pipe may have failed
		return "", fmt.Errorf("no value was given for %s, so nothing was stored. For an empty one, write %[1]s=", name)
	}
	return value, nil
}

func readLimited(in io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(in, maxInput+1))
	if len(text) > maxInput {
		return nil, fmt.Errorf("it is too large: a stack's variables have at most %d KiB", api.MaxVariablesSize>>10)
	}
	return text, err
}

// store refuses the values that JSON would alter on their way.
func (e *editor) store(ctx context.Context, values map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !utf8.ValidString(values[name]) {
			return fmt.Errorf("the value of %s is not UTF-8, so nothing was stored: save it as UTF-8, or encode it with base64", name)
		}
	}
	return e.apply(ctx, api.VariablesUpdate{Set: values})
}

func (e *editor) newImportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "import [OPTIONS] FILE|-",
		Short: "Store the variables of a .env file",
		Long: `Store the variables of a .env file, or of standard input. Stored variables that
the file lacks stay. Without -p, COMPOSE_PROJECT_NAME in the file names the stack.`,
		Example: "  minictl env import .env\n  minictl env import -p staging staging.env",
		Args:    console.Exactly(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return e.importFile(cmd.Context(), args[0]) },
	}
}

func (e *editor) importFile(ctx context.Context, path string) error {
	var in io.Reader = e.console.In
	name := "standard input"
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		in = file
		name = path
	}
	content, err := readLimited(in)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	values, warnings, err := composefile.ParseDotEnv(name, content)
	if err != nil {
		return err
	}
	e.console.Warn(warnings)

	if e.files.Name == "" && os.Getenv(consts.ComposeProjectName) == "" {
		e.files.Name = values[consts.ComposeProjectName]
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if api.ChoosesProject(key) {
			fmt.Fprintf(e.console.Out, "Note: %s is not stored, because a deploy needs it to find the stack\n", key)
			delete(values, key)
		}
	}
	if len(values) == 0 {
		return fmt.Errorf("%s has no variables to store: want lines such as KEY=VALUE", name)
	}
	return e.store(ctx, values)
}

func (e *editor) newRemoveCommand() *cobra.Command {
	var update api.VariablesUpdate
	cmd := &cobra.Command{
		Use:               "rm [OPTIONS] KEY...",
		Aliases:           []string{"remove", "unset"},
		Short:             "Remove stored variables",
		Example:           "  minictl env rm OLD_TOKEN\n  minictl env rm --all -p staging",
		ValidArgsFunction: complete.None,
		RunE: func(cmd *cobra.Command, names []string) error {
			if update.RemoveAll == (len(names) > 0) {
				return errors.New("either name the variables, or give --all: see minictl env ls")
			}
			update.Remove = names
			return e.apply(cmd.Context(), update)
		},
	}
	cmd.Flags().BoolVar(&update.RemoveAll, "all", false, "Remove all of the stack's variables")
	return cmd
}
