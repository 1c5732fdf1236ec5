# The targets for tests, their fixtures and the benchmarks. The Makefile includes this file, so paths start at the top folder.

.PHONY: deps test-deps images server-images demo test unit race chaos proof picture fuzz bench bench-deps
.PHONY: test-upgrade test-apps test-systems

deps: ## install what minictl and its tests need from Debian's packages (runc is all that minictl itself needs)
	@testing/deps.sh

test-deps: ## install or unpack the clients and servers that the tests drive
	@testing/deps.sh test

images: deps ## build the busybox and httpd images into bin/images
	$(GO) run ./testing/images -o bin/images

bin/images/shop.tar: testing/shop/main.go | deps
	$(GO) build -ldflags '-s -w' -o bin/shop ./testing/shop
	$(GO) run ./testing/images -program bin/shop -o $(@D)

server-images: bin/images/servers/postgres.tar ## Debian's PostgreSQL, Redis, SQLite and nginx as images, in bin/images/servers; nothing is installed

bin/images/servers/postgres.tar: $(wildcard testing/images/*.go testing/images/bake/*.go) | deps
	@testing/deps.sh lists
	$(GO) run ./testing/images -servers -o $(@D)

demo: deps build images ## two hosts, one overlay network, ping bbox1 across them
	$(GO) build -o bin/demo ./testing/demo
	bin/demo

# How many tests of one package run at once. More end-to-end tests than these only make each slower on two processors.
PARALLEL := 6

# Property tests repeat exactly. RAPID_SEED=0 draws new cases.
export RAPID_SEED ?= 1

# $(gotest) runs each test once, and lists the durations in bin/test/TARGET.txt, longest first, also after a failure.
# With CI set, a test that needs root fails without it. GOGC is for the linker alone, which it saves a fifth of its time.
gotest = mkdir -p bin/test && : > bin/test/$@.cpu && time CI=true GOGC=400 $(NICE) $(GO) run gotest.tools/gotestsum@v1.13.0 \
  --format pkgname-and-test-fails --jsonfile bin/test/$@.json --post-run-command 'testing/durations.sh bin/test/$@' -- \
  -exec 'env -u GOGC $(CURDIR)/testing/cputime.sh $(CURDIR)/bin/test/$@.cpu' -tags $(TAGS) -vet=off -count=1 -timeout 80m -parallel $(PARALLEL)
export TIMEFORMAT = make $@: %0R s; processor %0U s user, %0S s system

# Arithmetic shares nothing, and the detector makes it many times slower.
ARITHMETIC := golang.org/x/crypto/scrypt $(addprefix crypto/internal/fips140/,edwards25519/... nistec/... mlkem bigmod)
RACE       := -race $(patsubst %,-gcflags=%=-race=false,$(ARITHMETIC))

# The timers of a synctest bubble share one context of the race detector, which crashes if two threads use it at once
# (go.dev/issue/76691). Hence -cpu 1; the detector goes by the ordering of accesses, not by their overlap.
racetest = export CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 && $(gotest) $(RACE) -cpu 1

.PHONY: quick e2e e2e-programs e2e-fixtures e2e-binaries packages end-to-end test-long
.PHONY: real-time long-packages long-end-to-end virtual-time-1 virtual-time-2
SINCE := HEAD
quick: ## compile all, then vet and test the packages changed SINCE a commit (HEAD); cached, no root
	$(GO) list -tags $(TAGS) -export ./... >/dev/null
	packages=$$(testing/changed.sh $(SINCE)) && $(GO) test -tags $(TAGS) -vet=all -short ./testing/arch $$packages

e2e: e2e-programs ## build, then run end-to-end tests, as root: make e2e RUN=TestTutorial
	if grep -qE -- '$(value RUN)' <<<TestDataRaces; then $(MAKE) bin/minictl-race; fi
	CI=true $(GO) test -tags $(TAGS) -count=1 -timeout 45m -parallel $(PARALLEL) -v -run '$(value RUN)' ./testing/e2e

# The fixtures are mostly downloads, so they are fetched while the programs compile. Only one apt can run at a time.
e2e-programs: ## build all that the end-to-end tests run
	$(MAKE) -j2 e2e-fixtures e2e-binaries
e2e-fixtures:
	$(MAKE) -j1 test-deps images server-images bin/images/shop.tar bin/cli-plugins/docker-compose bin/nfpm
e2e-binaries:
	$(MAKE) -j1 build man completion bin/minictl-failpoint

# $(call pattern,FILTER) matches the tests in those lines of testing/long.txt that grep FILTER selects.
pattern   = '^($(shell grep '^[a-z]' testing/long.txt | grep $(1) | cut -d' ' -f2 | paste -sd '|'))$$'
LONG_E2E  = $(call pattern,'^testing/e2e ')
LONG_REST = $(call pattern,-v '^testing/e2e ')

# The two parts take turns. Each host of a lab gets as much of the processors as all of go test, which would starve beside them.
test: e2e-programs ## all tests but the long ones, as root; durations are left in bin/test
	$(MAKE) -j1 --keep-going packages end-to-end

packages: ## part of test: the packages' own tests
	$(gotest) -p $$(($$(nproc) + 3)) -skip $(LONG_REST) $$($(GO) list -tags $(TAGS) ./... | grep -v /testing/e2e)

end-to-end: ## part of test: real daemons in the lab
	$(gotest) -skip $(LONG_E2E) ./testing/e2e

# Tests in real time take turns, or they would starve each other. Tests in virtual time get the processor while those wait.
test-long: e2e-programs ## the tests in testing/long.txt, and the packages with locks under the race detector, as root
	$(MAKE) bin/minictl-race
	$(MAKE) -j3 --keep-going real-time virtual-time-1 virtual-time-2
virtual-time-1 virtual-time-2: NICE := nice

real-time:
	$(MAKE) -j1 --keep-going long-packages long-end-to-end race

long-packages: ## part of test-long: the packages' long tests
	packages=$$(GO=$(GO) testing/packages.sh long -tags $(TAGS)) && $(gotest) -run $(LONG_REST) $$packages

long-end-to-end: ## part of test-long: the other end-to-end tests
	$(gotest) -run $(LONG_E2E) ./testing/e2e

race: ## part of test-long: the packages with locks, under the race detector
	packages=$$(GO=$(GO) testing/packages.sh race -tags $(TAGS)) && $(racetest) -p $$(($$(nproc) + 1)) $$packages

# The packages that run in virtual time alone, in two halves since a process has one thread. They yield to the other
# parts, so their time limit must outlast those.
virtual-time-1: HALF := -run
virtual-time-2: HALF := -skip
virtual-time-1 virtual-time-2:
	$(racetest) -timeout 2h $(HALF) '^Test[A-R]' ./cluster ./cmd/internal/services

bin/minictl-race: FORCE
	$(BUILD) -program $(@F) -goflags '$(RACE)' native

bin/cli-plugins/docker-compose: FORCE
	@testing/compose.sh

bin/minictl-failpoint: FORCE
	$(BUILD) -program $(@F) native

bin/images/web/wordpress.tar: $(wildcard testing/images/*.go testing/images/bake/*.go) | deps
	@testing/deps.sh lists
	$(GO) run ./testing/images -web -o $(@D)

test-apps: test-deps build images server-images bin/images/web/wordpress.tar ## real applications and tools on a cluster: WordPress, Traefik, Ansible and more
	@testing/deps.sh apps
	for a in traefik prometheus etcd; do $(GO) run ./testing/images -program bin/apps/$$a -o bin/images/apps || exit 1; done
	CI=true $(GO) test -tags $(TAGS),apps -count=1 -timeout 80m -v ./testing/apps

.PHONY: test-databases
test-databases: deps build server-images ## PostgreSQL, Redis and SQLite each start from 20 copies that were taken under load
	CI=true $(GO) test -tags $(TAGS),databases -count=1 -timeout 30m -v ./testing/databases

unit: ## what needs no root
	$(GO) vet -tags $(TAGS) ./...
	$(GO) test -tags $(TAGS) -short $$($(GO) list -tags $(TAGS) ./... | grep -v /testing/e2e)

# The older commit is built in a folder of its own, which is gone afterwards.
test-upgrade: test-deps build images server-images ## a cluster of an older commit, upgraded host by host: make test-upgrade FROM=<commit>
	@[ -n "$(FROM)" ] || { echo "which release does it begin with? make test-upgrade FROM=<commit>" >&2; exit 1; }
	old=$$(mktemp -d) && trap 'git worktree remove --force $$old/src; rm -rf $$old' EXIT && \
	  git worktree add --detach $$old/src $(FROM) && $(MAKE) -C $$old/src build && \
	  CI=true MINICTL_OLD_BIN=$$old/src/bin/minictl $(GO) test -tags $(TAGS),upgrade -count=1 -timeout 45m -v -run 'TestUpgrade$$' ./testing/e2e

.PHONY: test-crun
test-crun: e2e-programs ## the end-to-end tests of make test, on hosts that have Debian 13's crun and no runc
	@testing/crun.sh
	export MINICTL_CRUN=$(CURDIR)/bin/peer/crun/crun && $(gotest) -skip $(LONG_E2E) ./testing/e2e

.PHONY: test-rpm
test-rpm: test-deps build images ## installs and removes the rpm with Debian's rpm and dnf
	@testing/deps.sh rpm
	$(MAKE) rpm
	CI=true $(GO) test -tags $(TAGS),rpm -count=1 -timeout 30m -v -run TestRPM ./testing/e2e

.PHONY: test-swarm
test-swarm: test-deps build images ## the same steps on a real Swarm and on minictl, compared: make test-swarm SEED=1,2 STEPS=50
	@testing/bench/peer.sh bookworm
	CI=true $(GO) test -tags $(TAGS),swarm -count=1 -timeout 0 -v ./testing/swarm \
	  $(if $(SEED),-seeds $(SEED)) $(if $(STEPS),-steps $(STEPS))

.PHONY: test-distance
test-distance: test-deps build images ## a service on hosts 100 ms apart with 1 % loss: make test-distance FOR=10m WITH='-encrypt -nat'
	CI=true $(GO) test -tags $(TAGS),distance -count=1 -timeout 0 -v ./testing/e2e -run 'TestDistance$$' $(if $(FOR),-for $(FOR)) $(WITH)

.PHONY: test-starved
test-starved: test-deps build images ## nine managers with 4 % of a core each open a port: make test-starved RUNS=10 SHARE=4
	CI=true $(GO) test -tags $(TAGS),starved -count=$(or $(RUNS),1) -parallel 1 -timeout 0 -v ./testing/e2e -run 'TestStarvedManagers$$' \
	  $(if $(SHARE),-share $(SHARE))

.PHONY: test-https
test-https: test-deps build images bin/images/shop.tar ## 20 updates under 100 WebSockets and 20,000 requests through routes, of which none may be lost
	CI=true $(GO) test -tags $(TAGS) -count=1 -timeout 45m -v ./testing/e2e -run 'TestHTTPSLosesNothing$$' -updates 20 -requests 20000

SYSTEMS := bullseye bookworm trixie
systemstest = CI=true $(GO) test -tags $(TAGS),systems -count=1 -timeout 0 -v ./testing/machine
test-systems: guide-programs arm64-programs images server-images deb ## whole Debians, 11 to 13, in an emulator: the guide, arm64, and from installation to removal
	for s in $(SYSTEMS); do testing/machine/image.sh $$s && testing/machine/image.sh $$s beside || exit 1; done
	testing/machine/server.sh bookworm-ufw && testing/machine/server.sh trixie-firewalld
	$(systemstest) -run 'Test(Guide|Guests|Firewalls|Processors|Systems)$$' -systems '$(SYSTEMS)'

.PHONY: test-guide guide-programs
test-guide: guide-programs ## only docs/guide.md, typed as it is written, on emulated Debians 12 and 13 that have only sshd
	$(systemstest) -run 'TestGuide$$'

.PHONY: test-guest
test-guest: guide-programs ## a site and a reboot on one emulated server: make test-guest GUEST=ubuntu, oracle or small
	$(systemstest) -run 'TestGuests/$(GUEST)'

# The guide upgrades a cluster, so it begins with this source under an older version.
guide-programs: test-deps build
	@testing/deps.sh systems && testing/deps.sh lists
	for s in bookworm trixie trixie-ubuntu bookworm-oracle; do testing/machine/server.sh $$s || exit 1; done
	$(MAKE) build OUT=bin/systems/older VERSION=0.1.0

.PHONY: test-arm64 arm64-programs
test-arm64: arm64-programs ## an emulated arm64 Debian 13 in one encrypted cluster with a host of this machine's processor, x86-64
	$(systemstest) -run 'TestProcessors$$'

arm64-programs: build images
	@testing/deps.sh systems
	$(MAKE) build deb GOARCH=arm64
	GOARCH=arm64 $(GO) build -o bin/linux_arm64/images ./testing/images
	testing/machine/arm64.sh trixie

proof: test-deps build server-images ## a database under random operations and faults, FOR each seed: make proof FOR=10m SEED=1,2,3
	$(GO) build -tags $(TAGS) -o bin/proof ./testing/proof
	bin/proof $(if $(SEED),-seeds $(SEED)) $(if $(FOR),-for $(FOR)) $(if $(STEPS),-steps $(STEPS)) -keep bin/proof-logs

.PHONY: test-quiet
test-quiet: deps build server-images ## visitors and 20 good deploys without a fault, which must send no notification: make test-quiet FOR=1h
	$(GO) build -tags $(TAGS) -o bin/proof ./testing/proof
	bin/proof -quiet -for $(or $(FOR),1h) -keep bin/proof-logs

chaos: deps build images bin/minictl-failpoint proof ## the proof, then random operations and faults on networks and hosts: make chaos FOR=1h SEED=7
	$(GO) build -tags $(TAGS) -o bin/chaos ./testing/chaos
	GOGC=400 MINICTL_SIM_SEED=$(or $(SEED),$$RANDOM) MINICTL_SIM_HOSTS=50 $(GO) test -tags $(TAGS) -count=1 -timeout 2h -run TestSimulation -v ./cluster
	GOGC=400 MINICTL_SIM_SEED=$(or $(SEED),$$RANDOM) MINICTL_SIM_HOSTS=50 MINICTL_SIM_WORKERS=47 $(GO) test -tags $(TAGS) -count=1 -timeout 2h -run TestSimulation -v ./cluster
	bin/chaos $(if $(SEED),-seed $(SEED)) $(if $(FOR),-for $(FOR)) -keep bin/chaos-logs

picture: test-deps ## docs/page.png, the web page as a browser shows it
	$(GO) test -tags $(TAGS) -count=1 -run 'TestBrowser/down' ./cmd/internal/monitor/webui -docs $(CURDIR)/docs/page.png

fuzz: ## every fuzz target for ten seconds
	@set -e; for f in $$(grep -rl --include='*_test.go' '^func Fuzz' .); do \
	  for t in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' $$f); do \
	    echo "$$f $$t"; $(GO) test -tags $(TAGS) -run '^$$' -fuzz "^$$t$$" -fuzztime 10s ./$$(dirname $$f); done; done

bench: deps build images server-images bench-deps bin/cli-plugins/docker-compose ## the figures, beside Debian's Docker Engine, as a table
	$(GO) build -o bin/bench ./testing/bench
	bin/bench
	@$(MAKE) --no-print-directory bench-edge

.PHONY: bench-edge
bench-edge: ## only the proxy's figures, beside Caddy and Traefik
	@testing/bench/proxies.sh
	$(BUILD) -program minictl-edge native
	$(GO) build -o bin/bench-edge ./testing/bench/edge
	bin/bench-edge

bench-deps: ## unpack Debian 13's Docker Engine and crun, and conda-forge's Caddy and Traefik, into bin/peer; nothing is installed
	@testing/bench/peer.sh trixie
	@testing/crun.sh
	@testing/bench/proxies.sh

FORCE:
