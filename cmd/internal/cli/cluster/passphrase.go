package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/textfile"
)

// maxPassphrase limits how many bytes are read, in case the wrong file was named.
const maxPassphrase = 4096

// passphrase reads a passphrase from the first line of file, from the terminal without echo, or from standard input. On
// a terminal it asks for a new passphrase twice, to catch typos.
func passphrase(ctx context.Context, c *console.Console, file string, isNew bool) (string, error) {
	var in io.Reader = c.In
	switch {
	case file != "" && file != "-":
		f, err := os.Open(file)
		if err != nil {
			return "", err
		}
		defer f.Close()
		in = f
	case c.In.IsTerminal():
		return askPassphrase(ctx, c, isNew)
	}

	p, err := firstLine(in)
	if err == nil && p == "" {
		err = errors.New("the passphrase is empty: give it on standard input or with --passphrase-file")
	}
	return p, err
}

func firstLine(r io.Reader) (string, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxPassphrase))
	if err == nil {
		b, err = textfile.Decode(b)
	}
	if err != nil {
		return "", fmt.Errorf("read the passphrase: %w", err)
	}
	line, _, _ := strings.Cut(string(b), "\n")
	return strings.TrimRight(line, "\r"), nil
}

func askPassphrase(ctx context.Context, c *console.Console, isNew bool) (string, error) {
	p, err := c.AskSecret(ctx, c.Err, "Passphrase: ")
	if err != nil {
		return "", err
	}
	if p == "" {
		return "", errors.New("the passphrase is empty")
	}
	if !isNew {
		return p, nil
	}

	again, err := c.AskSecret(ctx, c.Err, "The same again: ")
	if err == nil && again != p {
		err = errors.New("the two differ")
	}
	return p, err
}
