# The targets for tests, their fixtures and the benchmarks. The Makefile includes this file, so paths start at the top folder.
# A target with ## is listed by make help, and one with #: by make help-tests.

# The oldest comes first.
RELEASES         := 3c95c29 333ba21 2bbf4e8 08d797e9 9ec623e0 67779e12 d82decd2
LAST_RELEASE     := $(lastword $(RELEASES))
EARLIER_RELEASES := $(filter-out $(LAST_RELEASE),$(RELEASES))

# The stages of each tier. A test chooses its tier with the package testing/tier. Fuzzing is last, since a finding adds a source file.
STAGES_ci      := vet check manual packages end-to-end clients race-sample test-ci test-upgrade test-stock-sample
STAGES_release := long-packages long-end-to-end upgrade-faults $(EARLIER_RELEASES:%=data-of-%) test-distance test-swarm
STAGES_release += test-compose test-compose-cluster test-adopt test-apps test-archives test-guide test-switch
STAGES_soak    := test-soak walks swarm-walk race virtual-time test-kernel test-crun test-fast-path test-rpm test-databases test-https
STAGES_soak    += long-distance proof-daily chaos test-quiet test-systems test-stock-12 test-stock fuzz

# The targets' parameters. They count only on make's command line, because stages.sh records a stage as whole.
$(foreach name,RUN FOR SEED STEPS WITH GUEST TIER ONLY,$(eval $(name) :=))
SINCE   := HEAD
ROUNDS  := 20
FROM    := $(LAST_RELEASE)
SUITE   := trixie
SYSTEMS := bullseye bookworm trixie

# How many tests of one package run at once. More end-to-end tests than these only make each slower on two processors.
PARALLEL := 6

# Property tests repeat exactly. RAPID_SEED=0 draws new cases.
export RAPID_SEED ?= 1

# $(fresh_seed) draws a seed for the walks of the commands after it, unless SEED names one. A file that rapid wrote for a failure
# would count as a change of the code.
fresh_seed = seed=$(or $(SEED),$$(shuf -i 2-999999999 -n 1)) && echo "Seed $$seed. To repeat: make $@ SEED=$$seed" && \
  export MINICTL_SIM_SEED=$$seed RAPID_SEED=$$seed RAPID_NOFAILFILE=true

# $(gotest) runs each test of TIER once, and lists the durations in bin/test/TARGET.txt, longest first, also after a failure.
# With CI set, a test that lacks root or a program fails. GOGC is for the linker alone, which it saves a fifth of its time.
gotest = mkdir -p bin/test && : > bin/test/$@.cpu && time CI=true TIER=$(TIER) GOGC=400 $(GO) run gotest.tools/gotestsum@v1.13.0 \
  --format pkgname-and-test-fails --jsonfile bin/test/$@.json --post-run-command 'testing/durations.sh bin/test/$@' -- \
  -exec 'env -u GOGC $(CURDIR)/testing/exec.sh $(CURDIR)/bin/test/$@.cpu' -tags $(TAGS) -vet=off -count=1 -timeout 2h -parallel $(PARALLEL)
export TIMEFORMAT = make $@: %0R s; processor %0U s user, %0S s system

# $(verbosetest) is for the tests that have a target of their own, and show their progress.
verbosetest = CI=true $(GO) test -tags $(TAGS) -vet=off -count=1 -v -exec $(CURDIR)/testing/pages.sh

# Arithmetic shares nothing, and the detector makes it many times slower.
ARITHMETIC := golang.org/x/crypto/scrypt $(addprefix crypto/internal/fips140/,edwards25519/... nistec/... mlkem bigmod)
RACE       := -race $(patsubst %,-gcflags=%=-race=false,$(ARITHMETIC))

# The timers of a synctest bubble share one context of the race detector, which crashes if two threads use it at once
# (go.dev/issue/76691). Hence -cpu 1; the detector goes by the ordering of accesses, not by their overlap.
racetest = export CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 && $(gotest) $(RACE) -cpu 1

stages = ONLY='$(ONLY)' testing/stages.sh

# Entry points

.PHONY: demo quick test ci release-check soak stages bench help-tests

demo: preflight build images bin/demo ## two simulated hosts, one overlay network, and a ping by name; as root
	bin/demo

quick: ## after an edit: compile all, and test the packages that have changed SINCE a commit (HEAD); needs no root
	$(GO) list -tags $(TAGS) -export ./... >/dev/null
	packages=$$(testing/changed.sh $(SINCE)) && $(GO) test -tags $(TAGS) -vet=all -short ./testing/arch $$packages

# The parts take turns. Each host of a lab gets as much of the processors as all of go test, which would starve beside them.
test: ## before a merge: the unit tests, and an end-to-end test of every feature; as root
	$(MAKE) -j1 --keep-going packages manual end-to-end

ci: test-preflight #: what .ci/run runs: the linters, make test, the race detector, the upgrade from the last release and a stock Debian
	@$(stages) $(STAGES_ci)

release-check: test-preflight apps-deps ## before a release: all of CI, further faults, the guide, real applications, Swarm and old data; as root; resumes
	@$(stages) $(STAGES_ci) $(STAGES_release)

soak: test-preflight ## overnight: all other tests, with whole systems, chaos and fuzzing; as root; resumes
	@$(stages) $(STAGES_soak)

stages: ## where each stage of release-check and soak last passed; both take ONLY='vet test-swarm'
	@testing/stages.sh --table $(STAGES_ci) $(STAGES_release) $(STAGES_soak)

bench: preflight bench-deps build images server-images bin/images/shop.tar bin/cli-plugins/docker-compose bin/bench ## the figures, beside Docker's; as root
	bin/bench
	bin/bench -only daily
	@$(MAKE) --no-print-directory -j1 bench-edge test-starved

help-tests: ## the parts of the commands above, which also run alone
	@echo 'A word before a colon is the command that includes the part. % is a release: $(RELEASES)'
	@sed -n 's/^\([a-z0-9%-]*\):.*#: \(.*\)/\1\t\2/p' testing/tests.mk | expand -t 19

# Parts of test and ci

.PHONY: unit packages manual end-to-end e2e test-ci race-sample test-upgrade test-stock-sample

unit: #: the tests that need no root
	$(GO) vet -tags $(TAGS) ./...
	$(GO) test -tags $(TAGS) -short $$($(GO) list -tags $(TAGS) ./... | grep -v /testing/e2e)

e2e: e2e-programs #: build, and run some end-to-end tests: make e2e RUN=TestTutorial
	if [ -n '$(value RUN)' ] && grep -qE -- '$(value RUN)' <<<TestDataRaces; then $(MAKE) bin/minictl-race; fi
	$(verbosetest) -timeout 45m -parallel $(PARALLEL) -run '$(value RUN)' ./testing/e2e

packages: e2e-programs bin/select #: test: the packages' own tests
	$(gotest) -p $$(($$(nproc) + 3)) $$($(GO) list -tags $(TAGS) ./... | grep -v -e /testing/e2e -e '/cmd/minictl-man$$')

# These tests also notice a new page, so the stage depends on all pages together.
manual: bin/select #: test: the links, commands and generated pages of the manual, and the changelog
	@[ -z "$$PAGES_READ" ] || echo pages >>"$$PAGES_READ"
	$(gotest) ./cmd/minictl-man

end-to-end: e2e-programs bin/select #: test: real daemons in the lab
	$(gotest) ./testing/e2e

test-ci: TIER := ci
test-ci: e2e-programs bin/select #: ci: the tests that declare this tier
	packages=$$(bin/select packages $(TIER)) && $(gotest) -p 1 $$packages

# These packages have the most goroutines and locks among those that import neither containerd, BuildKit nor the external stores.
# Compiling those for the detector would take longer than all these tests.
RACE_SAMPLE := ./cluster/network/... $(addprefix ./cluster/,store/raft store/journal store/stable replica/feed feature/endpointsync)
RACE_SAMPLE += ./dnsd $(addprefix ./runtime/,logs subprocess wait)
RACE_SAMPLE += $(addprefix ./cmd/internal/,api/forward cli/dial edge/proxy host/state/eventlog services/agent)

race-sample: test-deps bin/select #: ci: raft, the channels between hosts, DNS, the proxy and the agent, under the race detector
	$(racetest) $(RACE_SAMPLE)

# A name such as HEAD~1 means another commit tomorrow.
older = $(or $(filter $(FROM),$(RELEASES)),$(shell git rev-parse --quiet --verify '$(FROM)'),$(FROM))

# $(call upgradetest,COMMIT,TESTS) builds the older release, and runs the tests against it.
upgradetest = testing/once.sh bin/releases/$(1) testing/release.sh $(1) && \
  MINICTL_OLD_BIN=$(CURDIR)/bin/releases/$(1)/minictl $(verbosetest) -timeout 90m -parallel 3 -run '^$(2)$$/$(RUN)' ./testing/e2e

test-upgrade: upgrade-programs #: ci: a cluster of the last release, or FROM another commit, switches to this one under load
	$(call upgradetest,$(older),TestUpgrade(OfData)?)

STOCK_SAMPLE := TestLimits|TestRunFlags|demo|TestUpdate|TestMissingControllers|TestStackLimitSparesNeighbours

test-stock-sample: #: ci: the demo and the tests of limits, on an emulated stock Debian 13
	$(MAKE) test-stock RUN='$(STOCK_SAMPLE)'

# Parts of release-check

.PHONY: test-long long-packages long-end-to-end race upgrade-faults test-distance test-swarm test-compose test-adopt test-apps test-archives test-guide
.PHONY: test-switch test-compose-cluster

test-long: #: long-packages, long-end-to-end and race
	$(MAKE) -j1 --keep-going long-packages long-end-to-end race

long-packages long-end-to-end: TIER := release
long-packages: e2e-programs restic-versions bin/select #: release-check: the packages' tests that declare this tier
	packages=$$(bin/select packages $(TIER) | grep -v /testing/e2e) && $(gotest) $$packages

long-end-to-end: e2e-programs bin/minictl-race bin/select #: release-check: the end-to-end tests that declare this tier
	$(gotest) ./testing/e2e

# The first two packages are left to virtual-time. The others drive whole daemons, which TestDataRaces covers.
NOT_IN_RACE := /(minictl/cluster|internal/services|testing/(e2e|chaos|proof|machine|apps|databases))$$

race: e2e-programs bin/select #: soak: the packages with locks, under the race detector
	packages=$$(GO=$(GO) testing/concurrent.sh -tags $(TAGS) | grep -Ev '$(NOT_IN_RACE)') && \
	  $(fresh_seed) && $(racetest) -p $$(($$(nproc) + 1)) $$packages

upgrade-faults: upgrade-programs #: release-check: upgrades with NAT and an external store, and a kill or a full disk at each step
	$(call upgradetest,$(older),TestUpgrade(Variants|Faults))

data-of-%: test-deps build images server-images #: release-check: what a release has stored opens whole after an upgrade
	$(call upgradetest,$*,TestUpgradeOfData)

test-distance: test-deps build images #: release-check: a service on hosts 100 ms apart with 1 % loss: FOR=2m WITH='-encrypt -nat'
	$(verbosetest) -timeout 0 ./testing/e2e -run 'TestDistance$$' -for $(or $(FOR),2m) $(WITH)

test-swarm: test-deps build images #: release-check: the same steps on a real Swarm and on minictl, compared: SEED=1,2 STEPS=50
	@testing/bench/peer.sh bookworm
	$(verbosetest) -timeout 0 ./testing/swarm -run . $(if $(SEED),-seeds $(SEED)) $(if $(STEPS),-steps $(STEPS))

test-compose: test-deps build bin/cli-plugins/docker-compose #: release-check: the same events on docker compose and on minictl, compared: SEED=1,2 STEPS=50
	@testing/bench/peer.sh trixie
	$(verbosetest) -timeout 0 -parallel 2 ./testing/compose -run '/$(RUN)' $(if $(SEED),-seeds $(SEED)) $(if $(STEPS),-steps $(STEPS)) $(WITH)

test-compose-cluster: #: release-check: test-compose with minictl on three hosts
	$(MAKE) test-compose WITH='-hosts 3 $(WITH)'

test-adopt: test-deps apps-deps build images server-images bin/cli-plugins/docker-compose #: release-check: a server moves from real Docker and back: WITH='-gb 5'
	@testing/bench/peer.sh trixie
	@testing/bench/peer.sh bookworm
	$(GO) run ./testing/images -program bin/apps/traefik -o bin/images/apps
	$(verbosetest) -timeout 60m -parallel 2 ./testing/adopt -run '$(or $(RUN),.)' $(WITH)

test-apps: test-deps apps-deps build images server-images bin/images/web/wordpress.tar #: release-check: WordPress, Traefik, Ansible and other real programs
	for a in traefik prometheus etcd; do $(GO) run ./testing/images -program bin/apps/$$a -o bin/images/apps || exit 1; done
	$(verbosetest) -timeout 80m -run '$(or $(RUN),.)' ./testing/apps

test-archives: test-deps #: release-check: node add and cluster upgrade from each unpacked archive of make release
	$(MAKE) release OLD_GO=1
	$(verbosetest) -timeout 30m -run 'TestArchives$$' ./testing/e2e

systemstest = $(verbosetest) -timeout 0 ./testing/machine

test-guide: guide-programs #: release-check: docs/guide.md, typed as it is written, on emulated Debians 12 and 13 that have only sshd
	$(systemstest) -run 'TestGuide$$'

test-switch: test-deps build bin/systems/bookworm-server bin/systems/trixie-server #: release-check: an upgrade by the real debs, on emulated Debians
	$(MAKE) deb
	testing/once.sh bin/debs/$(older) testing/machine/deb.sh $(older)
	$(systemstest) -run 'TestSwitch$$' -older-deb $(CURDIR)/bin/debs/$(older)/minictl.deb -newer-deb $(CURDIR)/bin/minictl_*_amd64.deb

# Parts of soak

.PHONY: test-soak virtual-time test-kernel test-crun test-fast-path test-rpm test-databases test-https long-distance fuzz proof chaos test-quiet
.PHONY: proof-daily walks swarm-walk test-systems test-guest test-arm64 test-stock test-stock-12

test-soak: TIER := soak
test-soak: e2e-programs bin/select #: soak: the tests that declare this tier
	packages=$$(bin/select packages $(TIER)) && $(gotest) -p 1 $$packages

walk_packages = $$(testing/walks.sh | cut -d ' ' -f 1 | uniq)
walk_tests    = $$(testing/walks.sh | cut -d ' ' -f 2 | paste -sd '|')

walks: test-deps #: soak: every random walk and simulation, in ROUNDS with a fresh seed each: ROUNDS=20, or SEED=7 RUN=TestWalk
	@for round in $$(seq $(if $(SEED),1,$(ROUNDS))); do $(fresh_seed) && \
	  CI=true $(GO) test -tags $(TAGS) -vet=off -count=1 -timeout 1h -run "^($(or $(RUN),$(walk_tests)))$$" $(walk_packages) || exit 1; done

swarm-walk: #: soak: test-swarm with a fresh seed and 50 steps
	$(fresh_seed) && $(MAKE) test-swarm SEED=$$seed STEPS=50

virtual-time: TIER := all
virtual-time: test-deps restic-versions #: soak: the simulations of the cluster and of services, and restic's long test, under the race detector
	$(fresh_seed) && $(racetest) ./cluster ./cmd/internal/services ./cmd/internal/transfer/backup/restic

test-kernel: test-deps build images #: soak: the packages that use the kernel, on an emulated Linux 5.10
	@testing/deps.sh kernel
	$(systemstest) -run 'TestOldKernel$$'

test-crun: e2e-programs #: soak: CI's end-to-end tests, on hosts that have Debian 13's crun and no runc
	@testing/crun.sh
	MINICTL_CRUN=$(CURDIR)/bin/peer/crun/crun $(MAKE) -j1 --keep-going end-to-end test-ci

test-fast-path: e2e-programs #: soak: the tutorial and the tests of lasting connections, with the fast path on
	$(verbosetest) -timeout 45m -run '^Test(Tutorial|KeptConnections|PortOnEveryHost)$$' ./testing/e2e -fast-path

test-rpm: test-deps build images #: soak: installs and removes the rpm with Debian's rpm and dnf
	@testing/deps.sh rpm
	$(MAKE) rpm
	$(verbosetest) -timeout 30m -run TestRPM ./testing/e2e

test-databases: test-deps build server-images #: soak: PostgreSQL, Redis and SQLite each start from 20 copies that were taken under load
	$(verbosetest) -timeout 30m -run . ./testing/databases

test-https: test-deps build images bin/images/shop.tar #: soak: 20 updates under 100 WebSockets and 20,000 requests, of which none may be lost
	$(verbosetest) -timeout 45m ./testing/e2e -run 'TestHTTPSLosesNothing$$' -updates 20 -requests 20000

long-distance: #: soak: ten minutes of test-distance
	$(MAKE) test-distance FOR=10m

fuzz: #: soak: every fuzz target for ten seconds
	@set -e; for f in $$(grep -rl --include='*_test.go' '^func Fuzz' .); do \
	  for t in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\).*/\1/p' $$f); do \
	    echo "$$f $$t"; $(GO) test -tags $(TAGS) -run '^$$' -fuzz "^$$t$$" -fuzztime 10s ./$$(dirname $$f); done; done

prove = bin/proof -keep bin/proof-logs $(if $(SEED),-seeds $(SEED)) $(if $(STEPS),-steps $(STEPS))

proof: test-deps build server-images bin/proof #: soak: a database under random operations and faults, FOR each seed: FOR=10m SEED=1,2,3
	$(prove) $(if $(FOR),-for $(FOR))

proof-daily: test-deps build bin/proof bin/proof-app #: soak: the daily commands in any order, ten fresh seeds of 50 steps: SEED=1,2 STEPS=20 WITH=-v
	$(prove) -daily -fresh 10 -parallel 3 $(if $(STEPS),,-steps 50) $(WITH)

simulation = GOGC=400 MINICTL_SIM_HOSTS=50 $(verbosetest) -timeout 2h -run TestSimulation ./cluster

chaos: deps build images bin/minictl-failpoint bin/chaos proof #: soak: the proof, then random faults of networks and hosts: FOR=1h SEED=7 FAST_PATH=1
	$(fresh_seed) && $(simulation)
	$(fresh_seed) && MINICTL_SIM_WORKERS=47 $(simulation)
	bin/chaos $(if $(SEED),-seed $(SEED)) $(if $(FOR),-for $(FOR)) $(if $(FAST_PATH),-fast-path) -keep bin/chaos-logs

test-quiet: test-deps build server-images bin/proof #: soak: visitors and 20 good deploys, which must send no alert: FOR=1h
	bin/proof -quiet -for $(or $(FOR),1h) -keep bin/proof-logs

SYSTEM_IMAGES = $(addprefix bin/systems/,$(SYSTEMS) $(SYSTEMS:%=%-beside) bookworm-ufw-server trixie-firewalld-server)

test-systems: guide-programs arm64-programs images server-images deb $(SYSTEM_IMAGES) #: soak: Debian 11 to 13 from installation to removal, and the next two
	$(systemstest) -run 'Test(Guests|Firewalls|Processors|Systems)$$' -systems '$(SYSTEMS)'

test-guest: guide-programs #: soak: a site and a reboot on one emulated server: GUEST=ubuntu, oracle or small
	$(systemstest) -run 'TestGuests/$(GUEST)'

test-arm64: arm64-programs #: soak: an emulated arm64 Debian 13 in one encrypted cluster with an x86-64 host
	$(systemstest) -run 'TestProcessors$$'

# Its parts are recorded by the hash of the code, with which sources.sh begins. The same tests check the pages outside the guest.
test-stock: e2e-programs bin/demo bin/stock bin/systems/$(SUITE)-stock #: soak: the demo and CI's tests that need root, on a stock Debian: SUITE=trixie RUN=TestX
	sources=$$(testing/sources.sh) && \
	  bin/stock -system bin/systems/$(SUITE)-stock -run '$(RUN)' -results bin/passed/$${sources:0:16}/$(SUITE)

test-stock-12: #: soak: a sample of test-stock on Debian 12
	$(MAKE) test-stock SUITE=bookworm RUN='$(STOCK_SAMPLE)|TestTutorial|TestEncryption|netdriver/firewall|testing/lab'

# Parts of bench, and the manual's picture

.PHONY: bench-edge test-starved picture

bench-edge: #: bench: the proxy's figures, beside Caddy and Traefik
	@testing/bench/proxies.sh
	$(BUILD) -program minictl-edge native
	$(GO) build -o bin/bench-edge ./testing/bench/edge
	bin/bench-edge

test-starved: preflight build images bin/bench #: bench: the least share of a core with which nine managers keep their leader
	bin/bench -only starved -docker=false

picture: apps-deps e2e-programs bin/images/web/wordpress.tar #: docs/page.png, the dashboard of the example shop
	mkdir -p bin/pictures
	TIER=all $(GO) test -tags $(TAGS) -count=1 -timeout 20m -run TestShopOnTheCharts ./testing/apps -pictures $(CURDIR)/bin/pictures
	cp bin/pictures/light.png docs/page.png

# Fixtures

.PHONY: preflight test-preflight deps test-deps apps-deps emulator-deps bench-deps restic-versions images server-images
.PHONY: e2e-programs e2e-fixtures e2e-binaries upgrade-programs guide-programs arm64-programs

preflight:
	@GO=$(GO) testing/preflight.sh

test-preflight:
	@GO=$(GO) testing/preflight.sh test

deps: #: install Debian's packages for the demo
	@testing/deps.sh

test-deps: #: install or unpack the clients and servers that the tests drive
	@testing/deps.sh test

restic-versions: test-deps
	@testing/restic.sh

apps-deps:
	@testing/deps.sh apps

emulator-deps:
	@testing/deps.sh emulator lists

bench-deps: #: install the benchmarks' tools, and unpack Docker, crun, Caddy and Traefik into bin/peer
	@testing/deps.sh bench
	@testing/bench/peer.sh trixie
	@testing/crun.sh
	@testing/bench/proxies.sh

images: deps #: the busybox and httpd images, in bin/images
	$(GO) run ./testing/images -o bin/images

IMAGE_SOURCES := $(filter-out %_test.go,$(wildcard testing/images/*.go testing/images/bake/*.go))

server-images: bin/images/servers/postgres.tar #: Debian's PostgreSQL, Redis, SQLite and nginx as images, in bin/images/servers

bin/images/servers/postgres.tar bin/images/web/wordpress.tar: $(IMAGE_SOURCES) | deps
	@testing/deps.sh lists
	$(GO) run ./testing/images -$(notdir $(@D)) -o $(@D)

bin/images/shop.tar: testing/shop/main.go | deps
	$(GO) build -ldflags '-s -w' -o bin/shop ./testing/shop
	$(GO) run ./testing/images -program bin/shop -o $(@D)

# The fixtures are mostly downloads, so they are fetched while the programs compile. Only one apt can run at a time.
e2e-programs: test-preflight #: all that the end-to-end tests run
	$(MAKE) -j2 e2e-fixtures e2e-binaries
e2e-fixtures:
	$(MAKE) -j1 test-deps images server-images bin/images/shop.tar bin/cli-plugins/docker-compose bin/nfpm
e2e-binaries:
	$(MAKE) -j1 build man completion bin/minictl-failpoint

upgrade-programs: test-deps images server-images bin/images/shop.tar
	$(MAKE) -j1 build man completion deb bin/minictl-failpoint

bin/demo bin/bench bin/proof bin/chaos bin/stock: FORCE
	$(GO) build -tags $(TAGS) -o $@ ./testing/$(@F)

bin/proof-app: FORCE
	CGO_ENABLED=0 $(GO) build -ldflags '-s -w' -o $@ ./testing/proof/app

bin/select: FORCE
	@$(GO) build -o $@ ./testing/tier/select

bin/minictl-race: FORCE
	$(BUILD) -program $(@F) -goflags '$(RACE)' native

bin/minictl-failpoint: FORCE
	$(BUILD) -program $(@F) native

bin/cli-plugins/docker-compose: FORCE
	@testing/compose.sh

# The guide upgrades a cluster, so it begins with this source under an older version.
guide-programs: test-deps build $(patsubst %,bin/systems/%-server,bookworm trixie trixie-ubuntu bookworm-oracle)
	$(MAKE) build OUT=bin/systems/older VERSION=0.1.0

arm64-programs: build images bin/systems/trixie-arm64
	@testing/deps.sh arm64
	$(MAKE) build deb GOARCH=arm64
	GOARCH=arm64 $(GO) build -o bin/linux_arm64/images ./testing/images

INITRD_HOOK := testing/machine/initrd-hook.sh

bin/systems/%-stock: emulator-deps
	@INPUTS="$(INITRD_HOOK) testing/deps.sh testing/apt.sh $(IMAGE_SOURCES) $$($(GO) env GOROOT)/VERSION" \
	  testing/once.sh $@ testing/stock/image.sh $*

bin/systems/%-server: emulator-deps
	@INPUTS=$(INITRD_HOOK) testing/once.sh $@ testing/machine/server.sh $*

bin/systems/%-arm64: emulator-deps
	@INPUTS=testing/machine/run.service testing/once.sh $@ testing/machine/arm64.sh $*

bin/systems/%: emulator-deps
	@INPUTS=$(INITRD_HOOK) testing/once.sh $@ testing/machine/image.sh $(subst -, ,$*)

FORCE:
