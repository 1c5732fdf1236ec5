package dashboard

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

const (
	// minPart is the least size of a part of a long line, other than its last. A container's log splits lines at 16 KiB.
	minPart = 16<<10 - utf8.UTFMax
	// maxParts bounds a line, since a program may never write a newline.
	maxParts = 64
)

// readEntries calls handle for each line of a log, with the parts of a long line joined.
func (s *server) readEntries(ctx context.Context, opts api.StackLogsOptions, handle func(logEntry) error) error {
	unfinished := map[string][]api.LogLine{} // by replica
	finish := func(replica string) error {
		parts := unfinished[replica]
		delete(unfinished, replica)
		if len(parts) == 0 {
			return nil
		}
		return handle(joinParts(parts))
	}

	err := s.daemon.StackLogs(ctx, opts, func(line api.LogLine) error {
		replica := replicaOf(line)
		switch {
		case line.Missing != "":
			return handle(logEntry{Text: line.Missing, IsGap: true})
		case line.Exited != nil:
			if err := finish(replica); err != nil {
				return err
			}
			return handle(logEntry{Text: fmt.Sprintf("%s exited with code %d", replica, *line.Exited)})
		}

		unfinished[replica] = append(unfinished[replica], line)
		continues := len(line.Text) >= minPart && !bytes.HasSuffix(line.Text, []byte("\n"))
		if continues && len(unfinished[replica]) < maxParts {
			return nil
		}
		return finish(replica)
	})

	for _, replica := range slices.Sorted(maps.Keys(unfinished)) {
		if err == nil {
			err = finish(replica)
		}
	}
	return err
}

func joinParts(parts []api.LogLine) logEntry {
	var text []byte
	for _, part := range parts {
		text = append(text, part.Text...)
	}

	// The time is the last part's, so that a page which ends at this time has the whole line.
	last := parts[len(parts)-1]
	entry := logEntry{Time: last.Time, Replica: replicaOf(last)}
	entry.Text = untrusted.WithoutTerminalCodes(strings.TrimRight(string(text), "\r\n"))
	if len(parts) > 1 {
		entry.Parts = len(parts)
	}
	return entry
}

func replicaOf(line api.LogLine) string {
	if line.Slot == 0 { // a global service's replicas have no number
		return line.Host
	}
	return fmt.Sprintf("%d@%s", line.Slot, line.Host)
}
