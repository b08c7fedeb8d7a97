/*
 * Follows the quanta of FWQ in parallel time, and tells which work has delayed each. The guest pays nothing for this.
 * parallel.sh puts this file before parallel.c.
 *
 * fwq/asm/quantum.s has the markers and the loop. The file that $TACET_QUANTA names gets a line for each cause in each
 * delayed quantum: RUN RANK QUANTUM STOLEN BESIDE CAUSE. STOLEN counts the instructions on the rank's own CPU, and BESIDE
 * the instructions on its sibling. CAUSE is "vector NUMBER" or "task NAME".
 */
#include "exec/helper-proto.h"

enum { NAME_BYTES = 16, CAUSE_BYTES = 24, MAX_CAUSES = 16 };
/* The high bytes of the markers, and the low bytes of the marker QUANTUM. */
enum { RUN_BEGINS = 0x4a, RUN_ENDS = 0x6a, RANK = 0x52, QUANTUM = 0x53, BEGINS = 0x42, ENDS = 0x45 };
enum { LOOP_INSTRUCTIONS = 66, LOOP_PIECES = 8 };

static const uint8_t loop_piece[] = {
    0x48, 0x01, 0xd0, 0x49, 0x31, 0xc0, 0x49, 0x8d, 0x54, 0x90, 0x03, 0x48, 0x0f, 0xc8,
    0x4c, 0x29, 0xc7, 0x4c, 0x8d, 0x04, 0x07, 0x48, 0x31, 0xfa, 0x48, 0xf7, 0xd0,
};
static const uint8_t loop_end[] = { 0x48, 0xff, 0xc9, 0x0f, 0x85, 0x1f, 0xff, 0xff, 0xff };

static struct Watch {
    /* The rank of this CPU. Its address space tells its markers from those of other programs. */
    bool has_run, is_in_quantum, runs_own_code;
    int run, rank, quantum, cause_count;
    uint64_t own_space, own_task;
    struct { char name[CAUSE_BYTES]; int64_t stolen, beside; } causes[MAX_CAUSES];

    /* The work that this CPU does now, unless it is the rank's own. */
    uint64_t task;
    bool is_idle, blames_task;
    char cause[CAUSE_BYTES];
    int64_t counted_until;

    /* The place at which the last turn began. */
    uint64_t place;
    enum { UNSEEN, OTHER_CODE, THE_LOOP } code;
} watches[256];

/* The address of Linux's __switch_to(), and the offset of a task's name. */
uint64_t parallel_switch_address;
static int name_offset;
static FILE *log_of_quanta;

static int64_t read_clock(void);
static CPUState *competitor_of(CPUState *cpu);

static bool is_in_quantum(CPUState *cpu)
{
    return watches[cpu->cpu_index].is_in_quantum;
}

static void follow_tasks(CPUState *cpu, uint64_t address)
{
    hwaddr page = cpu_get_phys_page_debug(cpu, address & TARGET_PAGE_MASK);

    parallel_switch_address = address;
    tb_invalidate_phys_addr(cpu->as, page, MEMTXATTRS_UNSPECIFIED);
}

static void name_task(CPUState *cpu, struct Watch *watch)
{
    char name[NAME_BYTES + 1] = "";

    cpu_memory_rw_debug(cpu, watch->task + name_offset, name, NAME_BYTES, false);
    snprintf(watch->cause, CAUSE_BYTES, "task %s", g_strdelimit(name, "\n\r", ' '));
}

static void blame(struct Watch *victim, const char *cause, int64_t stolen, int64_t beside)
{
    int i = 0;

    /* The last entry takes all causes for which there is no other. */
    while (i < MIN(victim->cause_count, MAX_CAUSES - 1) && strcmp(victim->causes[i].name, cause)) {
        i++;
    }
    if (i == victim->cause_count) {
        memset(&victim->causes[victim->cause_count++], 0, sizeof victim->causes[i]);
        strcpy(victim->causes[i].name, cause);
    }
    victim->causes[i].stolen += stolen;
    victim->causes[i].beside += beside;
}

/* Charges the instructions that this CPU has executed since the last call. */
static void count_instructions(CPUState *cpu)
{
    struct Watch *watch = &watches[cpu->cpu_index];
    CPUState *sibling = competitor_of(cpu);
    bool steals = watch->is_in_quantum && !watch->runs_own_code;
    bool slows = sibling && is_in_quantum(sibling);
    int64_t now = read_clock(), executed = now - watch->counted_until;

    watch->counted_until = now;
    if (!executed || !(steals || slows)) {
        return;
    }
    if (watch->blames_task) {
        name_task(cpu, watch);
    }
    if (steals) {
        blame(watch, watch->cause, executed, 0);
    }
    if (slows) {
        blame(&watches[sibling->cpu_index], watch->cause, 0, executed);
    }
}

/* An interrupt or exception. One that meets another task counts as a part of that task's work. */
void parallel_interrupt(CPUState *cpu, int vector)
{
    struct Watch *watch = &watches[cpu->cpu_index];

    watch->code = UNSEEN;
    if (!log_of_quanta) {
        return;
    }
    count_instructions(cpu);
    if (watch->runs_own_code || watch->is_idle || !watch->task) {
        snprintf(watch->cause, CAUSE_BYTES, "vector %d", vector);
        watch->blames_task = false;
    }
    watch->runs_own_code = false;
}

/* An IRET. */
void parallel_return(CPUState *cpu)
{
    struct Watch *watch = &watches[cpu->cpu_index];
    CPUX86State *env = cpu->env_ptr;

    if (watch->is_in_quantum && (env->hflags & HF_CPL_MASK) == 3 && env->cr[3] == watch->own_space &&
        watch->task == watch->own_task) {
        count_instructions(cpu);
        watch->runs_own_code = true;
    }
}

/* The first instruction of __switch_to(). The name of an idle task shows where tasks have their names. */
void helper_task_switch(CPUX86State *env)
{
    static const char idle[] = "swapper/";
    CPUState *cpu = env_cpu(env);
    struct Watch *watch = &watches[cpu->cpu_index];
    uint64_t next = env->regs[R_ESI];
    char bytes[5120], *found;

    if (!name_offset) {
        if (cpu_memory_rw_debug(cpu, next, bytes, sizeof bytes, false) ||
            !(found = memmem(bytes, sizeof bytes, idle, strlen(idle)))) {
            return;
        }
        name_offset = found - bytes;
    }
    count_instructions(cpu);
    if (watch->blames_task) {
        name_task(cpu, watch);
    }
    cpu_memory_rw_debug(cpu, next + name_offset, bytes, strlen(idle), false);
    watch->task = next;
    watch->is_idle = !memcmp(bytes, idle, strlen(idle));
    /* The way back to the rank, or to idle, belongs to the work before it. */
    watch->blames_task = !watch->is_idle && !(watch->is_in_quantum && next == watch->own_task);
}

static void end_quantum(struct Watch *watch)
{
    for (int i = 0; i < watch->cause_count; i++) {
        fprintf(log_of_quanta, "%d %d %d %" PRId64 " %" PRId64 " %s\n", watch->run, watch->rank, watch->quantum,
                watch->causes[i].stolen, watch->causes[i].beside, watch->causes[i].name);
    }
    watch->quantum++;
    watch->cause_count = 0;
    watch->is_in_quantum = watch->runs_own_code = false;
}

void helper_marker(CPUX86State *env, uint32_t marker)
{
    CPUState *cpu = env_cpu(env);
    struct Watch *watch = &watches[cpu->cpu_index];
    int kind = marker >> 8, value = marker & 0xff;

    if (log_of_quanta && kind == RUN_BEGINS) {
        watch->has_run = true;
        watch->run = value;
        /* A rank on Linux may have left this CPU in the middle of a quantum of an earlier run. */
        watch->is_in_quantum = false;
        watch->quantum = watch->cause_count = 0;
        watch->own_space = env->cr[3];
    }
    if (!watch->has_run || env->cr[3] != watch->own_space) {
        return;
    }
    count_instructions(cpu);
    if (kind == RANK) {
        watch->rank = value;
    } else if (kind == QUANTUM && value == BEGINS) {
        watch->is_in_quantum = watch->runs_own_code = true;
        watch->own_task = watch->task;
    } else if (kind == QUANTUM && value == ENDS) {
        end_quantum(watch);
    } else if (kind == RUN_ENDS) {
        /* The reader checks by this line that the rank has stayed on one CPU. */
        fprintf(log_of_quanta, "%d %d %d 0 0 end\n", watch->run, watch->rank, watch->quantum);
        fflush(log_of_quanta);
        watch->has_run = false;
    }
}

/* The ranks that have begun a run, and not ended it. */
static int count_ranks(void)
{
    int count = 0;

    for (int i = 0; i < ARRAY_SIZE(watches); i++) {
        count += watches[i].has_run;
    }
    return count;
}

static bool is_loop(CPUState *cpu, uint64_t place)
{
    uint8_t code[LOOP_PIECES * sizeof loop_piece + sizeof loop_end];
    bool is_same = !cpu_memory_rw_debug(cpu, place, code, sizeof code, false);

    for (int i = 0; is_same && i < LOOP_PIECES; i++) {
        is_same = !memcmp(code + i * sizeof loop_piece, loop_piece, sizeof loop_piece);
    }
    return is_same && !memcmp(code + LOOP_PIECES * sizeof loop_piece, loop_end, sizeof loop_end);
}

/*
 * The loop of a quantum touches no memory, and nobody reads its result. So its turns need only be counted, which makes a
 * second of 64 ranks affordable. Returns the instructions that have been counted so; -1 if the CPU must really execute.
 */
static int64_t skip_loop(CPUState *cpu, int64_t budget)
{
    struct Watch *watch = &watches[cpu->cpu_index];
    CPUX86State *env = cpu->env_ptr;
    uint64_t turns = budget / LOOP_INSTRUCTIONS;

    if (watch->place != env->eip) {
        watch->place = env->eip;
        watch->code = UNSEEN;
        return -1;
    }
    if (watch->code == UNSEEN) {
        watch->code = (env->hflags & HF_CPL_MASK) == 3 && is_loop(cpu, env->eip) ? THE_LOOP : OTHER_CODE;
    }
    if (watch->code != THE_LOOP || cpu->interrupt_request || env->regs[R_ECX] <= turns) {
        return -1;
    }
    env->regs[R_ECX] -= turns;
    env->retired[1] += turns * LOOP_INSTRUCTIONS;
    return turns * LOOP_INSTRUCTIONS;
}

static void open_log_of_quanta(void)
{
    const char *path = getenv("TACET_QUANTA");

    if (path && !(log_of_quanta = fopen(path, "w"))) {
        perror(path);
        exit(1);
    }
}
