# SPDX-License-Identifier: GPL-2.0
# The driver as a module for a distribution's kernel:
#
#   make -C /lib/modules/VERSION/build M=$PWD modules
#
# `mk build module` copies this folder and ../common into one, and adds microkernel.bin and
# include/mk_abi.h.

obj-m := decouple.o
# From ../common
decouple-y := access.o answers.o borrow.o cell.o channel.o checking.o core.o costs.o epoll.o \
		free-address.o ioctl.o job.o log.o mapping.o peers.o peers-survey.o poll.o \
		priority.o survey.o sysfs.o tally.o team.o team-members.o team-move.o window.o
# A folder uses only the folders of the lines above its own. `mk test host borders` checks that.
decouple-y += $(addprefix compat/, btf.o hidden.o hook.o private.o settings.o switches.o \
		warnings.o wrapper.o)
decouple-y += $(addprefix core/, bell.o boost.o launch.o lend.o link.o own.o registers.o \
		siblings.o sleep.o speed.o start.o topology.o)
decouple-y += $(addprefix guard/, guard.o nested.o svm.o trust.o vmx.o)
decouple-y += $(addprefix memory/, blind.o broadcast.o flush.o keep.o merge.o wipe.o)
decouple-y += $(addprefix placement/, affinity.o cpuinfo.o irqs.o limits.o losses.o pool.o \
		power.o resctrl.o)
decouple-y += $(addprefix usage/, jobs.o nodes.o stat.o)
decouple-y += $(addprefix steer/, managed.o quiet.o spare.o steer.o steer_irqs.o)
decouple-y += $(addprefix counters/, class.o events.o hardware.o readers.o refuse.o stay.o)
decouple-y += $(addprefix upcalls/, files.o interceptor.o permit.o receiver.o shield.o)
decouple-y += $(addprefix thread/, account.o answer.o check.o clock.o fault.o fill.o \
		futex.o ids.o ldt.o linger.o local.o rest.o rseq.o run.o sample.o thread.o \
		timing.o turn.o)
decouple-$(CONFIG_NUMA) += thread/node.o
decouple-$(CONFIG_AUDITSYSCALL) += thread/audit.o
decouple-y += calls.o events.o main.o monitor.o own-files.o seat.o

# This code runs beneath Linux. The guard keeps Linux from writing to its pages, which begin in
# guard/first.S and end in guard/enter.S.
without-linux := guard/svm-exit.o guard/vmx-exit.o
decouple-y += guard/first.o $(without-linux) guard/enter.o

AFLAGS_core/start.o := -Wa,-I$(src)
$(obj)/core/start.o: $(src)/microkernel.bin

ccflags-y := -I$(src) -I$(src)/include
# Before Linux 6.6 this notifier was called invalidate_range.
ifeq ($(shell grep arch_invalidate_secondary_tlbs $(srctree)/include/linux/mmu_notifier.h),)
ccflags-y += -Darch_invalidate_secondary_tlbs=invalidate_range
endif
# Linux 6.3 has added this function.
ifeq ($(shell grep -w vm_flags_set $(srctree)/include/linux/mm.h),)
ccflags-y += -DLACKS_VM_FLAGS_SET
endif
# Before Linux 6.5 this function had one more argument.
ifneq ($(shell grep -A 3 '^long pin_user_pages_remote' $(srctree)/include/linux/mm.h | grep vmas),)
ccflags-y += -DPIN_TAKES_VMAS
endif
# Before Linux 6.12 a device behind an IOMMU had operations of its own instead of a flag.
ifneq ($(wildcard $(srctree)/include/linux/iommu-dma.h),)
ccflags-y += -DHAS_DMA_IOMMU
endif
# Only the patches of Debian and Ubuntu export this function.
ifneq ($(shell grep -sw task_work_add $(objtree)/Module.symvers),)
ccflags-y += -DEXPORTS_TASK_WORK_ADD
endif
ifeq ($(shell grep -w x64_sys_call $(srctree)/arch/x86/include/asm/syscall.h),)
ccflags-y += -DLACKS_X64_SYS_CALL
endif
ifneq ($(shell grep -w mm_cid_next_scan $(srctree)/include/linux/mm_types.h),)
ccflags-y += -DHAS_MM_CID_SCAN
endif
ifneq ($(shell grep -w mm_set_cpus_allowed $(srctree)/include/linux/mm_types.h),)
ccflags-y += -DLIMITS_MM_CID_BY_MASKS
endif
# The rest has changed between Linux 6.12 and 7.3.
ifneq ($(shell grep -sw switch_fpu_return $(objtree)/Module.symvers | grep module:),)
ccflags-y += -DEXPORTS_TO_KVM_ONLY
endif
ifneq ($(shell grep 'void vmpressure.*int order' $(srctree)/include/linux/vmpressure.h),)
ccflags-y += -DVMPRESSURE_TAKES_ORDER
endif
ifeq ($(shell grep -w irq_get_nr_irqs $(srctree)/include/linux/irqnr.h),)
ccflags-y += -DLACKS_IRQ_GET_NR_IRQS
endif
ifeq ($(shell grep -w rdmsrq $(srctree)/arch/x86/include/asm/msr.h),)
ccflags-y += -DLACKS_RDMSRQ
endif
ifeq ($(shell grep -w x86_task_fpu $(srctree)/arch/x86/include/asm/processor.h),)
ccflags-y += -DLACKS_X86_TASK_FPU
endif
ifeq ($(shell grep -w rstat_base_cpu $(srctree)/include/linux/cgroup-defs.h),)
ccflags-y += -DLACKS_RSTAT_BASE_CPU
endif
ifneq ($(wildcard $(srctree)/arch/x86/include/asm/cpuid/api.h),)
ccflags-y += -DHAS_CPUID_API
endif
ifneq ($(wildcard $(srctree)/include/linux/entry-virt.h),)
ccflags-y += -DHAS_ENTRY_VIRT
endif
ifneq ($(wildcard $(srctree)/include/linux/rseq_types.h),)
ccflags-y += -DHAS_RSEQ_DATA
endif
ifneq ($(wildcard $(srctree)/include/linux/sched/exec_state.h),)
ccflags-y += -DHAS_EXEC_STATE
endif

# The code beneath Linux has no per-CPU data: no stack protector, no tracing, no checker. No part
# of it may move to the section for unlikely code.
$(foreach object,$(without-linux), \
	$(eval CFLAGS_$(object) := -fno-stack-protector -fno-reorder-blocks-and-partition \
				   -fno-reorder-functions) \
	$(eval CFLAGS_REMOVE_$(object) := $(CC_FLAGS_FTRACE)) \
	$(foreach checker,KASAN UBSAN, \
		$(eval $(checker)_SANITIZE_$(object) := n) \
		$(eval $(checker)_SANITIZE_$(notdir $(object)) := n)))
