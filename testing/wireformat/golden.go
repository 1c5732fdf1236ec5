package wireformat

import (
	"fmt"
	"strings"
)

// headerFormat begins a golden file. The release is the one that was the latest when the protocol began.
const headerFormat = "Protocol %d, begun after release %s\nDigest %s\n\n"

// Source is what a golden file is compared with.
type Source struct {
	Protocol int
	// Release is the latest release. Making a release raises it, so a protocol is released once this is not the one in its file.
	Release string
	Description
}

// Update returns the golden file for the source. It fails if that would change a released protocol.
func Update(golden string, s Source) (string, error) {
	var protocol int
	var begunAfter, digest string
	if _, err := fmt.Sscanf(golden, headerFormat, &protocol, &begunAfter, &digest); err != nil {
		return "", fmt.Errorf("read the first lines of the golden file: %w: restore it with git", err)
	}

	switch {
	case s.Protocol < protocol:
		return "", fmt.Errorf("the protocol has gone back from %d to %d", protocol, s.Protocol)
	case s.Protocol > protocol:
		begunAfter = s.Release
	case s.Digest != digest && s.Release != begunAfter:
		return "", fmt.Errorf("protocol %d is released, and what its daemons send or store has changed: %s\n"+
			"Undo that, or raise protocol.Number, add a migration if stored data needs one, and run this test with -update",
			protocol, firstDifference(golden, s.Text))
	}
	return fmt.Sprintf(headerFormat, s.Protocol, begunAfter, s.Digest) + s.Text, nil
}

// Compare returns an error that says what to do, unless the golden file is that of the source.
func Compare(golden string, s Source) error {
	updated, err := Update(golden, s)
	if err != nil || updated == golden {
		return err
	}
	return fmt.Errorf("the golden file is out of date: %s\nNo released protocol changes by that, so run this test with -update",
		firstDifference(golden, s.Text))
}

func firstDifference(golden, text string) string {
	headerLines := strings.Count(headerFormat, "\n")
	was, now := strings.Split(golden+"(end)", "\n")[headerLines:], strings.Split(text+"(end)", "\n")
	for i := range min(len(was), len(now)) {
		if was[i] != now[i] {
			return fmt.Sprintf("line %d was %q, and is now %q", headerLines+i+1, was[i], now[i])
		}
	}
	return "only its first lines differ"
}
