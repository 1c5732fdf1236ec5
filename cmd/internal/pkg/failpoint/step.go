package failpoint

import "fmt"

// Step marks a step that a test can make fail. The error names the step.
func Step(name string) error {
	if err := Hit(name); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// Reach marks a step that cannot fail. A test can only kill or pause the daemon there.
func Reach(name string) { _ = Hit(name) }
