# shellcheck shell=bash
# The file for bash-completion, which loads it at the first Tab after `tacet`.
eval "$(tacet completions)"
