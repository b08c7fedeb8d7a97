# Reads a list of nodes as people type and save it, for `tacet-cluster make`. Needs LC_ALL=C.
# Prints a line `NAME ADDRESS/BITS RANKS` for each node. For a wrong list it prints only the end of a message, which
# follows the file's name, and its status is 1.

BEGIN { RS = "\r\n|\r|\n" }

function refuse(rule) {
    printf ", line %d: %s\n", NR, rule
    has_failed = 1
    exit 1
}

function is_number(text, most) {
    return text ~ /^(0|[1-9][0-9]*)$/ && text + 0 <= most
}

function is_address(text,    bytes, i) {
    if (split(text, bytes, ".") != 4) return 0
    for (i = 1; i <= 4; i++) if (!is_number(bytes[i], 255)) return 0
    return 1
}

function claim(word) {
    if (word in line_of) refuse(word " is in line " line_of[word] " already; each node needs its own name and address")
    line_of[word] = NR
}

{
    # A byte order mark, a comment, and all that separates words: also a spreadsheet's separators and no-break spaces.
    sub(/^\357\273\277/, "")
    sub(/#.*/, "")
    gsub(/[,;"]|\302\240/, " ")
    if (NF == 0) next
    if (NF != 3) refuse("a node has three words, not " NF ": name, address and number of ranks, as in: node1 10.0.0.1/24 3")

    # Host names ignore case. Slurm and Open MPI know a node without its domain.
    name = tolower($1)
    if (name !~ /^[a-z][a-z0-9-]*(\.[a-z0-9-]+)*\.?$/)
        refuse("`" $1 "` is no name: it must begin with a letter, and have only letters, digits and hyphens")
    sub(/\..*/, "", name)

    parts = split($2, address, "/")
    if (!is_address(address[1]))
        refuse("`" $2 "` is no address: it must have four numbers up to 255, without leading zeros, as in 10.0.0.1/24")
    if (parts != 2 || !is_number(address[2], 32))
        refuse("`" $2 "` must end in the bits of its network, 0 to 32, as in " address[1] "/24")
    if ($3 !~ /^[1-9][0-9]*$/) refuse("`" $3 "` is no number of ranks: it must be a whole number from 1 on")

    claim(name)
    claim(address[1])
    nodes = nodes name " " $2 " " $3 "\n"
}

END {
    if (has_failed) exit 1
    if (nodes == "") {
        print " has no nodes"
        exit 1
    }
    printf "%s", nodes
}
