# make help lists the targets. Those for tests are in testing/tests.mk.

# Under sudo, make starts again with the user's Go.
ifeq ($(MAKELEVEL)$(if $(SUDO_USER),-sudo),0-sudo)

.PHONY: $(MAKECMDGOALS) again
$(or $(MAKECMDGOALS),all): again ; @:
again: ; @testing/sudo.sh $(MAKE) --no-print-directory $(MAKECMDGOALS)

else

SHELL       := /bin/bash
GO          ?= go
export CGO_ENABLED := 0
# minictl version shows the commit from git's stamp, which some Go installations turn off.
STAMP       := -buildvcs=$(shell git rev-parse HEAD >/dev/null 2>&1 && echo auto || echo false)
# For every go command alike: a package is then compiled once, for the programs, the tests and the linters.
export GOFLAGS := -trimpath $(STAMP) $(filter-out -trimpath -buildvcs=%,$(shell $(GO) env GOFLAGS 2>/dev/null))
export PATH := $(CURDIR)/bin:$(PATH):/usr/sbin:/sbin
TAGS        := no_rdt
# The version is the number in cmd/internal/pkg/version and the commit, unless you name another: make VERSION=1.2.3.
VERSION     :=
HOSTARCH     = $(shell $(GO) env GOHOSTARCH)
# A fixed date makes man pages and packages reproducible.
DATED        = SOURCE_DATE_EPOCH=$(or $(SOURCE_DATE_EPOCH),$(shell git log -1 --format=%ct 2>/dev/null || date +%s))

# What is built for another processor lies in a folder of its own; what the build itself runs is always for this one.
unexport GOARCH
OUT := bin
ifneq ($(GOARCH),)
OUT := $(if $(filter $(GOARCH),$(HOSTARCH)),bin,bin/linux_$(GOARCH))
endif

# cmd/build alone knows how the programs are built.
BUILD := $(GO) run ./cmd/build$(if $(VERSION), -version $(VERSION))

.DEFAULT_GOAL := all
.PHONY: all build toolchain clients man completion install uninstall deb rpm release reference vet check vulnerabilities fmt clean help

all: build man completion unit ## build, vet, and the tests that need no root

build: toolchain ## bin/minictl, one static binary with the daemon, the shim, the init and the proxy inside (GOARCH=arm64: bin/linux_arm64/minictl)
	$(BUILD) -o $(OUT) $(if $(GOARCH),linux/$(GOARCH),native)
	@rm -rf bin/man bin/completion

man: ## bin/man: a page a command
	$(BUILD) -program minictl-man native
	$(DATED) bin/minictl-man bin/man

completion: bin/minictl ## bin/completion: scripts for bash, zsh and fish
	@mkdir -p bin/completion
	for s in bash zsh fish; do bin/minictl completion $$s > bin/completion/$$s || exit 1; done

# What install needs and is not there is made; after "make" nothing is compiled, so root needs no go.
bin/minictl: ; $(MAKE) build GOARCH=
bin/linux_%/minictl: ; $(MAKE) build GOARCH=$*
bin/man: ; $(MAKE) man
bin/completion: ; $(MAKE) completion

PREFIX  ?= /usr/local
BINDIR  := $(PREFIX)/bin
MANDIR  := $(PREFIX)/share/man/man1
UNITDIR := $(PREFIX)/lib/systemd/system
NETDIR  := $(PREFIX)/lib/systemd/network
UDEVDIR := $(PREFIX)/lib/udev/rules.d
BASHDIR := $(PREFIX)/share/bash-completion/completions
ZSHDIR  := $(PREFIX)/share/zsh/site-functions
FISHDIR := $(PREFIX)/share/fish/vendor_completions.d
SHAREDIR := $(PREFIX)/share/minictl

install: $(OUT)/minictl bin/man bin/completion ## the program, its man pages, completion and system files, below DESTDIR and PREFIX (/usr/local)
	install -D -m 755 $(OUT)/minictl $(DESTDIR)$(BINDIR)/minictl
	install -d $(DESTDIR)$(MANDIR) $(DESTDIR)$(UNITDIR)
	install -m 644 bin/man/*.1 $(DESTDIR)$(MANDIR)
	install -D -m 644 bin/completion/bash $(DESTDIR)$(BASHDIR)/minictl
	install -D -m 644 bin/completion/zsh $(DESTDIR)$(ZSHDIR)/_minictl
	install -D -m 644 bin/completion/fish $(DESTDIR)$(FISHDIR)/minictl.fish
	for u in minictl.service minictl.socket minictl-witness.service; do \
	  sed 's,@BINDIR@,$(BINDIR),' cmd/packaging/$$u > $(DESTDIR)$(UNITDIR)/$$u && \
	  chmod 644 $(DESTDIR)$(UNITDIR)/$$u || exit 1; done
	install -d $(DESTDIR)$(NETDIR)
	install -m 644 cmd/packaging/0?-minictl.network $(DESTDIR)$(NETDIR)
	install -D -m 644 cmd/packaging/90-minictl.rules $(DESTDIR)$(UDEVDIR)/90-minictl.rules
	install -d $(DESTDIR)$(SHAREDIR)
	install -m 644 cmd/packaging/minictl.rules.yml cmd/packaging/grafana.json $(DESTDIR)$(SHAREDIR)
	$(call systemctl,daemon-reload)
	[ -n "$(DESTDIR)" ] || [ ! -d /run/systemd/system ] || { udevadm control --reload; ! systemctl -q is-active systemd-networkd || networkctl reload; }

# Only where what is installed is this machine's, and its init is systemd.
systemctl = [ -n "$(DESTDIR)" ] || [ ! -d /run/systemd/system ] || systemctl $(1)

# The first step refuses while a daemon or containers run, and says what to do.
uninstall: ## what install installed, and all that the daemon left in the kernel; /var/lib/minictl stays
	[ -n "$(DESTDIR)" ] || [ ! -x $(BINDIR)/minictl ] || $(BINDIR)/minictl daemon --cleanup
	-$(call systemctl,disable --now minictl.socket minictl.service minictl-witness.service)
	rm -f $(DESTDIR)$(BINDIR)/minictl $(DESTDIR)$(MANDIR)/minictl.1 $(DESTDIR)$(MANDIR)/minictl-*.1 \
	  $(DESTDIR)$(BASHDIR)/minictl $(DESTDIR)$(ZSHDIR)/_minictl $(DESTDIR)$(FISHDIR)/minictl.fish \
	  $(DESTDIR)$(UNITDIR)/minictl.service $(DESTDIR)$(UNITDIR)/minictl.socket \
	  $(DESTDIR)$(UNITDIR)/minictl-witness.service \
	  $(DESTDIR)$(NETDIR)/0?-minictl.network $(DESTDIR)$(UDEVDIR)/90-minictl.rules
	rm -rf $(DESTDIR)$(SHAREDIR)
	$(call systemctl,daemon-reload)

deb: ## a Debian package in bin (GOARCH=arm64: in bin/linux_arm64)
rpm: ## an RPM package, likewise
deb rpm: $(OUT)/minictl bin/minictl bin/man bin/completion bin/nfpm
	@rm -f $(OUT)/minictl_*.$@
	@$(DATED) GOARCH=$(or $(GOARCH),$(HOSTARCH)) OUT=$(OUT) cmd/packaging/package.sh $(OUT) $@

CLIENTS   := darwin/amd64 darwin/arm64 windows/amd64
PLATFORMS := linux/amd64 linux/arm64 $(CLIENTS)
release: toolchain ## bin/release: archives, packages, clients, SBOMs and checksums for PLATFORMS (OLD_GO=1 accepts a Go older than go.mod's)
	$(BUILD) $(if $(OLD_GO),,-refuse-old-go) native $(PLATFORMS)
	@rm -rf bin/man bin/completion
	$(MAKE) bin/nfpm
	$(GO) build -o bin/sbom ./cmd/packaging/sbom
	$(DATED) HOSTARCH=$(HOSTARCH) cmd/packaging/release.sh $(PLATFORMS)

clients: toolchain ## the clients for macOS and Windows, in bin/OS_ARCH
	$(BUILD) $(CLIENTS)

bin/nfpm: ; GOBIN=$(CURDIR)/bin $(GO) install -tags $(TAGS) github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.47.0

# Go since 1.21 fetches the version that go.mod asks for by itself; older ones do not even understand its number.
toolchain:
	@$(GO) list -m >/dev/null || { echo "minictl needs Go $$(sed -n 's/^go //p' go.mod) from https://go.dev/dl/, or Go 1.21 with GOTOOLCHAIN=auto" >&2; exit 1; }

reference: ## regenerate docs/reference from the code
	$(GO) test -tags $(TAGS) ./cmd/minictl-man -run TestReference -update

vet: ## go vet
	$(GO) vet -tags $(TAGS) ./...

check: ## the linters
	$(GO) run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0 run
	$(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12 -shellcheck= -pyflakes=

vulnerabilities: ## the known vulnerabilities that the programs' code reaches; it asks vuln.go.dev
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -tags $(TAGS) ./cmd/...

fmt: ## gofmt
	gofmt -w $$(git ls-files '*.go')

clean: ## remove what was built
	rm -rf bin

help: ## this list
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/\1\t\2/p' testing/tests.mk Makefile | expand -t 17

include testing/tests.mk

endif
