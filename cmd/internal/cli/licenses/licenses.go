// Package licenses is the command minictl licenses. The program carries its own notices, because it is often copied alone.
package licenses

import (
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// The pattern also matches the .txt placeholder, so that the package compiles without the file that cmd/build adds.
//
//go:embed notices.*
var files embed.FS

// NewCommand returns minictl licenses.
func NewCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:                   "licenses",
		Short:                 "Print the licences of the third-party code in minictl",
		Example:               "  minictl licenses | less",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE:                  func(*cobra.Command, []string) error { return printNotices(c.Out) },
	}
}

func printNotices(out io.Writer) error {
	compressed, err := files.Open("notices.gz")
	if err != nil {
		return errors.New("this program was built without the licences: build it with go run ./cmd/build")
	}
	defer compressed.Close()

	text, err := gzip.NewReader(compressed)
	if err != nil {
		return fmt.Errorf("read the embedded licences: %w", err)
	}
	_, err = io.Copy(out, text)
	return err
}
