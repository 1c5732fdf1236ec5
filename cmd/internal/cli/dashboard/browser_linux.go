package dashboard

import (
	"os/exec"
	"syscall"
)

// openBrowser gives the browser a session of its own, or the Ctrl-C that ends the command would close all its windows.
func openBrowser(url string) error {
	cmd := exec.Command("xdg-open", url)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd.Run()
}
