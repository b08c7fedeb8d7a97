# The usual verbs for the build that mk has: see docs/install.md.
PREFIX ?= /usr/local
export PREFIX DESTDIR

built := out/tacet-$(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
left_out := $(if $(filter no,$(MODULE)),--no-module) $(if $(filter no,$(MANAGER)),--no-manager)

.PHONY: all install uninstall deb rpm archive module-deb module-rpm dist check clean
.NOTPARALLEL:

all $(built)/install:
	./mk/mk package --format directory --output out $(left_out)
	@touch $(built).stamp

# Nothing is compiled after `make`, so root needs no Rust.
install: $(built)/install
	$<

uninstall:
	mk/package/install --remove

deb:
	./mk/mk package --for-host $(left_out)

rpm archive:
	./mk/mk package --format $@ $(left_out)

# make module-deb KERNEL=RELEASE [KEY=FILE CERTIFICATE=FILE] [OUTPUT=FOLDER]
# The shell reads the variables, so they may have any character.
module-deb module-rpm:
	./mk/mk package --format $(@:module-%=%) --kernel "$${KERNEL:?give the release of the kernel of the nodes}" \
		$${KEY:+--key "$$KEY"} $${CERTIFICATE:+--certificate "$$CERTIFICATE"} $${OUTPUT:+--output "$$OUTPUT"}

dist:
	mk/package/source out/packages/$(notdir $(built))

check:
	./mk/test --quick

# Files that were changed or put there since the build stay.
clean:
	[ ! -e $(built).stamp ] || [ ! -e $(built) ] || find $(built) -depth \( -type d -empty -o ! -type d ! -cnewer $(built).stamp \) -delete
	rm -f $(built).stamp
