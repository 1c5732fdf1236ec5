package restic

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Repository is all that it takes to open a repository. Its JSON form is stored, sealed.
type Repository struct {
	Location string            `json:"location"`
	Password string            `json:"password"`
	Env      map[string]string `json:"env,omitempty"`
	Options  []string          `json:"options,omitempty"`
}

var (
	backendPrefix = regexp.MustCompile(`^(s3|sftp|rest|b2|azure|gs|swift|rclone):.`)
	variableName  = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	optionForm    = regexp.MustCompile(`^\w+\.[\w-]+=[^\x00]*$`)
	secretName    = regexp.MustCompile(`(?i)KEY|SECRET|PASS|TOKEN|SAS|ACCOUNT_ID|P_PROXY|S_PROXY`)
)

// Validate refuses what restic would misread. Its errors quote no value.
func (r Repository) Validate() error {
	switch {
	case !backendPrefix.MatchString(r.Location) && r.Directory() == "", strings.ContainsAny(r.Location, "\x00\r\n"):
		return errors.New("invalid repository: give an absolute path, or begin with s3:, sftp:, rest:, b2:, azure:, gs:, swift: or rclone:")
	case r.Password == "":
		return errors.New("the repository's password is empty")
	case strings.ContainsRune(r.Password, 0):
		return errors.New("the repository's password is not text")
	}
	if start := strings.Index(r.Location, ":http"); start >= 0 && r.String() != r.Location {
		// restic's complaint would quote a part of the password.
		if _, err := url.Parse(r.Location[start+1:]); err != nil {
			return errors.New("invalid repository: in its URL, write the password's special characters with %, such as %2F for /")
		}
	}

	for name, value := range r.Env {
		if !variableName.MatchString(name) || strings.ContainsRune(value, 0) {
			return errors.New("invalid variable for restic: want NAME=TEXT")
		}
		if strings.HasPrefix(name, "RESTIC_PASSWORD") || strings.HasPrefix(name, "RESTIC_REPOSITORY") {
			return fmt.Errorf("the variable %s is not supported: give the repository as an argument, and its password with --password-file", name)
		}
	}
	for _, option := range r.Options {
		if !optionForm.MatchString(option) {
			return errors.New("invalid option for restic: want a form such as s3.region=eu-west-1")
		}
	}
	return nil
}

// Directory returns the path of a repository in the host's file system, or "".
func (r Repository) Directory() string {
	if dir := strings.TrimPrefix(r.Location, "local:"); filepath.IsAbs(dir) {
		return dir
	}
	return ""
}

// String returns the location without a password.
func (r Repository) String() string {
	redacted, _ := api.RedactRepository(r.Location)
	return redacted
}

// redact removes the credentials from a text.
func (r Repository) redact(text string) string {
	secrets := []string{r.Password}
	if _, password := api.RedactRepository(r.Location); password != "" {
		unescaped, _ := url.PathUnescape(password)
		secrets = append(secrets, password, unescaped)
	}
	for name, value := range r.Env {
		if secretName.MatchString(name) {
			secrets = append(secrets, value, url.QueryEscape(value))
		}
	}

	// One secret may be a part of another.
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return text
}
