package console

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"path/filepath"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"

	"github.com/minictl/minictl/runtime/textfile"
)

// Config returns docker's client configuration (credentials, detach keys, proxies), loading it on first use. A broken
// file causes a warning and is treated as empty, so that commands that do not need it still work.
func (c *Console) Config() *configfile.ConfigFile {
	if c.config != nil {
		return c.config
	}

	file := filepath.Join(config.Dir(), config.ConfigFileName)
	c.config = configfile.New(file)
	if c.broken = load(c.config, file); c.broken != nil {
		c.config = configfile.New(file)
		c.Warn([]string{c.broken.Error()})
	}
	if !c.config.ContainsAuth() {
		c.config.CredentialsStore = credentials.DetectDefaultStore(c.config.CredentialsStore)
	}
	return c.config
}

// load reads file in any encoding that textfile supports. A missing file counts as empty.
func load(into *configfile.ConfigFile, file string) error {
	text, err := textfile.Read(file)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(bytes.TrimSpace(text)) == 0 {
		return nil
	}
	if err == nil {
		err = textfile.JSON(text, new(configfile.ConfigFile))
	}
	if err == nil {
		err = into.LoadFromReader(bytes.NewReader(text))
	}
	if err != nil {
		return fmt.Errorf("error loading config file %s: %w", file, err)
	}
	return nil
}

// WritableConfig is like Config, for callers that save the file. It fails if the file is broken, because saving would
// replace the user's settings and credentials with an empty configuration.
func (c *Console) WritableConfig() (*configfile.ConfigFile, error) {
	cfg := c.Config()
	if c.broken != nil {
		return nil, fmt.Errorf("%w: fix it first, or it would be overwritten", c.broken)
	}
	return cfg, nil
}

// Store returns the credential store for a registry.
func (c *Console) Store(registry string) (credentials.Store, error) {
	cfg, err := c.WritableConfig()
	if err != nil {
		return nil, err
	}
	if c.missingHelper(cfg.CredentialHelpers[registry]) || cfg.CredentialHelpers[registry] == "" && c.missingHelper(cfg.CredentialsStore) {
		return credentials.NewFileStore(cfg), nil
	}
	return cfg.GetCredentialsStore(registry), nil
}

// Credentials returns the user's credentials for a registry, which may be empty.
func (c *Console) Credentials(registry string) (types.AuthConfig, error) {
	cfg := *c.Config()
	if c.missingHelper(cfg.CredentialHelpers[registry]) {
		cfg.CredentialHelpers = nil
	}
	if cfg.CredentialHelpers[registry] == "" && c.missingHelper(cfg.CredentialsStore) {
		cfg.CredentialsStore = ""
	}
	return cfg.GetAuthConfig(registry)
}

// AllCredentials returns the credentials for every registry. It ignores helper errors, since most will not be needed.
func (c *Console) AllCredentials() map[string]types.AuthConfig {
	all, _ := c.Usable().GetAllCredentials()
	return all
}

// Usable returns the configuration without the credential helpers that are not installed. It is for docker's code,
// which looks up credentials itself.
func (c *Console) Usable() *configfile.ConfigFile {
	cfg := *c.Config()
	cfg.CredentialHelpers = maps.Clone(cfg.CredentialHelpers)
	maps.DeleteFunc(cfg.CredentialHelpers, func(_, helper string) bool { return c.missingHelper(helper) })
	if c.missingHelper(cfg.CredentialsStore) {
		cfg.CredentialsStore = ""
	}
	return &cfg
}

// missingHelper reports whether helper is configured but not installed, and warns once. This happens when the file was copied
// from another machine. Callers fall back to the credentials in the file.
func (c *Console) missingHelper(helper string) bool {
	if helper == "" {
		return false
	}
	program := "docker-credential-" + helper
	if _, err := exec.LookPath(program); err == nil {
		return false
	}

	if !c.warnedHelpers[helper] {
		c.Warn([]string{fmt.Sprintf("%s is not installed, which %s names: credentials are kept in that file", program, c.Config().Filename)})
	}
	if c.warnedHelpers == nil {
		c.warnedHelpers = map[string]bool{}
	}
	c.warnedHelpers[helper] = true
	return true
}
