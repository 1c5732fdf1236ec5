package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// newCompletionCommand returns minictl completion. Its scripts call minictl for every word, so names are always
// current.
func newCompletionCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "completion bash|zsh|fish",
		Short: "Print a shell completion script",
		Long: "Print a shell script that completes commands, flags, and the names of containers, images, networks, volumes and\n" +
			"nodes. The Debian package and make install set it up; the examples show how to install it manually.",
		Example: `  minictl completion bash > /etc/bash_completion.d/minictl
  minictl completion zsh > "${fpath[1]}/_minictl"
  minictl completion fish > ~/.config/fish/completions/minictl.fish`,
		Args:                  console.Exactly(1),
		ValidArgs:             []string{"bash", "zsh", "fish"},
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			switch args[0] {
			case "bash":
				fmt.Fprint(c.Out, bashFallbacks)
				return root.GenBashCompletionV2(c.Out, true)
			case "zsh":
				return root.GenZshCompletion(c.Out)
			case "fish":
				return root.GenFishCompletion(c.Out, true)
			}
			return fmt.Errorf("there is no completion for %q: want bash, zsh or fish", args[0])
		},
	}
}

// bashFallbacks defines the two functions that the script needs from bash-completion, in case that is not loaded.
const bashFallbacks = `if ! declare -F _get_comp_words_by_ref >/dev/null; then
_get_comp_words_by_ref() {
    local line=${COMP_LINE:0:COMP_POINT}
    read -ra words <<<"$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    cword=$((${#words[@]} - 1))
    cur=${words[cword]}
    prev=${words[cword > 0 ? cword - 1 : 0]}
}
fi
if ! declare -F __ltrim_colon_completions >/dev/null; then
__ltrim_colon_completions() {
    [[ $1 == *:* && $COMP_WORDBREAKS == *:* ]] || return 0
    local i until=${1%"${1##*:}"}
    for i in "${!COMPREPLY[@]}"; do
        COMPREPLY[i]=${COMPREPLY[i]#"$until"}
    done
}
fi
`
