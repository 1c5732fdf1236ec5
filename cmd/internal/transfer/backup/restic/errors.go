package restic

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// The failures that callers tell apart.
var (
	ErrNotInstalled  = errors.New("restic is not installed")
	ErrTooOld        = errors.New("its restic is too old")
	ErrRefused       = errors.New("the storage refuses the credentials")
	ErrUnreachable   = errors.New("the storage cannot be reached")
	ErrWrongPassword = errors.New("the password is not that of the repository")
	// ErrNoRepository may also mean that the server denies access to it.
	ErrNoRepository = errors.New("found no repository")
	ErrLocked       = errors.New("another restic has locked the repository; the lock of a lost host ends after 30 minutes")
	ErrDamaged      = errors.New("the repository is damaged")

	errStalled    = errors.New("restic has made no progress")
	errWouldRetry = errors.New("restic would retry")
)

// Exit codes from restic 0.17 on. Before, all failures have the code 1.
const (
	exitNoRepository  = 10
	exitLocked        = 11
	exitWrongPassword = 12
)

// explainExit returns the error for a restic that has failed.
func (r Repository) explainExit(exit *os.ProcessState, stderr string) error {
	code := exit.ExitCode()
	summary := cmp.Or(r.summarize(stderr), exit.String())
	switch {
	case code == exitWrongPassword || strings.Contains(stderr, "wrong password or no key found"):
		return ErrWrongPassword
	case code == exitLocked || strings.Contains(stderr, "repository is already locked"):
		return fmt.Errorf("%w (%s)", ErrLocked, summary)
	case code == exitNoRepository || (code == 1 && strings.Contains(stderr, "unable to open config file")):
		return fmt.Errorf("%w (%s)", whyNoConfig(stderr), summary)
	case isDamage(stderr):
		return fmt.Errorf("%w (%s)", ErrDamaged, summary)
	case code < 0:
		return fmt.Errorf("restic was ended, perhaps for lack of memory (%s)", exit)
	}
	return fmt.Errorf("restic: %s", summary)
}

// explainRetry returns the error that restic was about to retry. From 0.18 on, it retries even a wrong key for a quarter of an hour.
func (r Repository) explainRetry(stderr string) error {
	if match := retryLine.FindStringSubmatch(stderr); match != nil {
		stderr = match[1]
	}
	return fmt.Errorf("%w (%s)", whyNoConfig(stderr), r.summarize(stderr))
}

// whyNoConfig classifies a failure to read the repository's config file.
func whyNoConfig(stderr string) error {
	switch {
	case refusedKey.MatchString(stderr):
		return ErrRefused
	case noConnection.MatchString(stderr):
		return ErrUnreachable
	}
	return ErrNoRepository
}

var (
	retryLine    = regexp.MustCompile(`returned error, retrying after \S+: (.*)\n`)
	refusedKey   = regexp.MustCompile(`(?i)access key id|signature we calculated|401 Unauthorized`)
	noConnection = regexp.MustCompile(`dial tcp|x509: |tls: `)

	skippedSnapshot = regexp.MustCompile(`(could not|failed to) load snapshot|Ignoring "`)
	failedCheck     = regexp.MustCompile(`repository contains errors|LoadIndex returned errors|cannot dump file`)
	badData         = regexp.MustCompile(`verification failed|does not match|invalid data|unexpected (file size|pack id)|` +
		`does not exist|not found in (index|repository)|could not be found`)
)

// isDamage reports whether a check or a dump has seen wrong or missing data. failedCheck alone is not enough, because
// restic prints the same messages if the network fails midway.
func isDamage(stderr string) bool {
	return failedCheck.MatchString(stderr) && badData.MatchString(stderr)
}

// stackFrame matches the lines of the stack traces that restic prints with some errors.
var stackFrame = regexp.MustCompile(`^(github\.com/|golang\.org/|main\.|runtime\.)|\.(go|s):\d+$`)

// summarize joins the first two lines and the last line of restic's stderr, without credentials and stack traces.
func (r Repository) summarize(stderr string) string {
	const maxLine = 300

	var text strings.Builder
	for line := range strings.Lines(stderr) {
		var encoded struct{ Message string } // with --json, from 0.18 on
		if json.Unmarshal([]byte(line), &encoded) == nil && encoded.Message != "" {
			line = encoded.Message + "\n"
		}
		text.WriteString(line)
	}

	complaints, _, _ := strings.Cut(r.redact(text.String()), "Is there a repository at the following location?")
	var lines []string
	for line := range strings.Lines(complaints) {
		line = strings.TrimSpace(strings.ReplaceAll(line, "Fatal: ", ""))
		if line != "" && !stackFrame.MatchString(line) {
			lines = append(lines, untrusted.Clip(line, maxLine))
		}
	}
	if len(lines) > 3 {
		lines = slices.Delete(lines, 2, len(lines)-1)
	}
	return strings.Join(lines, "; ")
}
