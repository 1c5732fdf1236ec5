package compose

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/cli/command/formatter/tabwriter"
)

// tableOr returns a format, with the default columns for "table".
func tableOr(format, table string) formatter.Format {
	if format == formatter.TableFormatKey {
		return formatter.Format(table)
	}
	return formatter.Format(format)
}

// tableOrJSONHelp documents --format of the verbs that take no template.
const tableOrJSONHelp = `Format the output ("table", "json")`

// writeList prints items as a JSON array, or as a table of their cells.
func writeList[T any](out io.Writer, format string, items []T, cells func(T) []string, header ...string) error {
	switch strings.ToLower(format) {
	case "json":
		return json.NewEncoder(out).Encode(append([]T{}, items...))
	case "table", "pretty":
	default:
		return fmt.Errorf("invalid --format %q: use table or json", format)
	}

	w := tabwriter.NewWriter(out, 20, 1, 3, ' ', 0)
	fmt.Fprintln(w, strings.Join(header, "\t"))
	for _, item := range items {
		fmt.Fprintln(w, strings.Join(cells(item), "\t"))
	}
	return w.Flush()
}

// writeLines prints each line once.
func writeLines(out io.Writer, lines []string) error {
	for i, line := range lines {
		if slices.Index(lines, line) < i {
			continue
		}
		if _, err := fmt.Fprintln(out, line); err != nil {
			return err
		}
	}
	return nil
}

// pairs returns KEY=VALUE for each key, in order.
func pairs(m map[string]string) (out []string) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		out = append(out, key+"="+m[key])
	}
	return out
}
