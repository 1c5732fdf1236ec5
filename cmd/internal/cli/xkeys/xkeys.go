// Package xkeys recognizes the usual slips with minictl's own keys in compose and stack files.
package xkeys

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// Meant returns the key for which a key is another word, such as x-schedule for x-cron, or "". Such a key may be there for
// another tool, so it gets only a warning, unless a job would run at once.
func Meant(key string) string {
	switch strings.ToLower(key) {
	case "x-cron", "x-crontab", "x-cronjob", "x-cron-schedule":
		return api.KeySchedule
	case "x-backup", "x-backups", "x-snapshot", "x-snapshots":
		return xcopies.Key
	case "x-domain", "x-domains", "x-ingress", "x-vhost", "x-vhosts":
		return routing.Key
	}
	return ""
}

// HasAnchor reports whether a key at the top of a file has a YAML anchor.
func HasAnchor(text []byte, key string) bool {
	return regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(key) + `:\s*&`).Match(text)
}

// bareSchedule finds a schedule that begins with a character which YAML reserves.
var bareSchedule = regexp.MustCompile(`^[^#]*(` + api.KeySchedule + `|` + regexp.QuoteMeta(api.LabelSchedule) + `): +((?:@|\*[/ ])[^#}]*)`)

// ExplainSyntax adds the cause to the syntax error of a file, if that has a schedule without quotes.
func ExplainSyntax(err error, text []byte) error {
	for i, line := range strings.Split(string(text), "\n") {
		if match := bareSchedule.FindStringSubmatch(line); match != nil {
			schedule, _, _ := strings.Cut(match[2], ", ") // the next key, between braces
			return fmt.Errorf("%w\nThe schedule in line %d needs quotes:\n    %s: %q", err, i+1, match[1], strings.TrimSpace(schedule))
		}
	}
	return err
}
