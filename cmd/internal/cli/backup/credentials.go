package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/textfile"
)

// readCredentials reads the files that the options name.
func (o *settingOptions) readCredentials(stdin io.Reader) (api.BackupSpec, error) {
	spec := api.BackupSpec{Options: o.options}
	if len(o.envFiles) > 0 {
		spec.Env = map[string]string{}
	}
	for _, name := range o.envFiles {
		if err := readEnvFile(name, stdin, spec.Env); err != nil {
			return spec, fmt.Errorf("read the env file %s: %w", name, err)
		}
	}

	take := func(name string) string {
		value := spec.Env[name]
		delete(spec.Env, name)
		return value
	}
	spec.Repository = take("RESTIC_REPOSITORY")
	spec.Password = take("RESTIC_PASSWORD")
	passwordFile := cmp.Or(o.passwordFile, take("RESTIC_PASSWORD_FILE"))
	if passwordFile == "" {
		return spec, nil
	}

	var err error
	if spec.Password, err = readPassword(passwordFile, stdin); err != nil {
		return spec, fmt.Errorf("read the password file %s: %w", passwordFile, err)
	}
	return spec, nil
}

// readPassword returns what restic reads from its --password-file, so that the same file opens the repository without minictl.
func readPassword(name string, stdin io.Reader) (string, error) {
	raw, err := readFile(name, stdin)
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return "", err
	}

	password := strings.TrimSpace(string(text))
	switch {
	case password == "":
		return "", errors.New("it is empty")
	case strings.ContainsAny(password, "\r\n"):
		return "", errors.New("it has several lines, and must hold only the password")
	}
	return password, nil
}

func readFile(name string, stdin io.Reader) ([]byte, error) {
	in := stdin
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, errors.Unwrap(err) // the caller names the file
		}
		defer file.Close()
		in = file
	}

	raw, err := io.ReadAll(io.LimitReader(in, api.MaxBackupCredentials+1))
	if len(raw) > api.MaxBackupCredentials {
		return nil, fmt.Errorf("it has more than %d bytes", api.MaxBackupCredentials)
	}
	return raw, err
}
