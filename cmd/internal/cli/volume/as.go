package volume

import (
	"errors"

	"github.com/spf13/pflag"
)

// AddAsFlag adds the --as of a restore.
func AddAsFlag(flags *pflag.FlagSet, name *string) {
	flags.Var(asFlag{name}, "as", "Restore into a new volume of this `NAME`, and leave the present one in service")
}

type asFlag struct{ name *string }

// Set implements pflag.Value. An empty name, as from an unset variable, must not turn into a restore of the live volume.
func (f asFlag) Set(name string) error {
	if name == "" {
		return errors.New("the name is empty")
	}
	*f.name = name
	return nil
}

// String implements pflag.Value.
func (f asFlag) String() string { return *f.name }

// Type implements pflag.Value.
func (asFlag) Type() string { return "string" }
