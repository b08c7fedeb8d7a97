/* SPDX-License-Identifier: GPL-2.0 */
/*
 * Compares a function's prototype with the kernel's description of its types (BTF). A test compiles
 * this file as part of a program.
 *
 * A prototype looks like "int(file, *, int)". Each word is "void", "int" for any
 * integer, "*" for any pointer, "any", or the name of the structure to which a pointer points.
 * "|" separates choices. A last word "..." admits further arguments.
 */
#ifndef __DECOUPLE_PROTOTYPE_H
#define __DECOUPLE_PROTOTYPE_H

#include <linux/btf.h>

struct described_types {
	const char *names;
	const struct btf_type **by_id;
	unsigned int count;
};

/* The bytes that follow @type, or -1 for a kind that this file does not know. */
static inline long tail_of(const struct btf_type *type)
{
	long members = BTF_INFO_VLEN(type->info);

	switch (BTF_INFO_KIND(type->info)) {
	case BTF_KIND_INT:
	case BTF_KIND_VAR:
	case BTF_KIND_DECL_TAG:
		return sizeof(__u32);
	case BTF_KIND_ARRAY:
		return sizeof(struct btf_array);
	case BTF_KIND_ENUM:
	case BTF_KIND_FUNC_PROTO:
		return members * 2 * sizeof(__u32);
	case BTF_KIND_STRUCT:
	case BTF_KIND_UNION:
	case BTF_KIND_DATASEC:
	case BTF_KIND_ENUM64:
		return members * 3 * sizeof(__u32);
	default:
		return BTF_INFO_KIND(type->info) < BTF_KIND_ENUM64 ? 0 : -1;
	}
}

/* The number of pointers for which `by_id` needs room. */
static inline unsigned long most_types(const struct btf_header *header)
{
	return header->type_len / sizeof(struct btf_type) + 1;
}

/* Fills @types, whose `by_id` the caller has allocated. The file follows its @header. */
static inline void index_types(struct described_types *types, const struct btf_header *header)
{
	const char *body = (const char *)header + header->hdr_len;
	const char *next = body + header->type_off, *end = next + header->type_len;
	static const struct btf_type void_type;

	types->names = body + header->str_off;
	types->by_id[0] = &void_type;
	for (types->count = 1; next < end && tail_of((const void *)next) >= 0; types->count++) {
		types->by_id[types->count] = (const void *)next;
		next += sizeof(struct btf_type) + tail_of((const void *)next);
	}
}

/* The type without its other names and its qualifiers; NULL if the index lacks it. */
static inline const struct btf_type *plain_type(const struct described_types *types, __u32 id)
{
	for (; id < types->count; id = types->by_id[id]->type) {
		switch (BTF_INFO_KIND(types->by_id[id]->info)) {
		case BTF_KIND_TYPEDEF:
		case BTF_KIND_VOLATILE:
		case BTF_KIND_CONST:
		case BTF_KIND_RESTRICT:
		case BTF_KIND_TYPE_TAG:
			continue;
		}
		return types->by_id[id];
	}
	return NULL;
}

/* True if @name is one of the choices of the word at which @word points. */
static inline bool offers(const char *word, const char *name)
{
	size_t length = strcspn(word, "|(,)");

	while (length != strlen(name) || strncmp(word, name, length)) {
		if (word[length] != '|')
			return false;
		word += length + 1;
		length = strcspn(word, "|(,)");
	}
	return true;
}

static inline bool fits_word(const struct described_types *types, __u32 id, const char *word)
{
	const struct btf_type *type = plain_type(types, id);

	if (!type || offers(word, "any"))
		return type;
	switch (BTF_INFO_KIND(type->info)) {
	case BTF_KIND_UNKN:
		return offers(word, "void");
	case BTF_KIND_INT:
	case BTF_KIND_ENUM:
		return offers(word, "int") && type->size <= sizeof(long);
	case BTF_KIND_PTR:
		type = plain_type(types, type->type);
		return offers(word, "*") || (type && BTF_INFO_KIND(type->info) != BTF_KIND_INT &&
					     offers(word, types->names + type->name_off));
	default:
		return false;
	}
}

/* The description of a function's result and arguments, or NULL. */
static inline const struct btf_type *find_prototype(const struct described_types *types,
						    const char *name)
{
	unsigned int id;

	for (id = 1; id < types->count; id++) {
		const struct btf_type *type = types->by_id[id];

		if (BTF_INFO_KIND(type->info) == BTF_KIND_FUNC &&
		    types->names[type->name_off] == *name && !strcmp(types->names + type->name_off, name))
			return plain_type(types, type->type);
	}
	return NULL;
}

static inline const char *next_word(const char *word)
{
	word += strcspn(word, "(,)");
	return word + strspn(word, "(,) ");
}

static inline bool fits_prototype(const struct described_types *types,
				  const struct btf_type *found, const char *words)
{
	const struct btf_param *argument = (const void *)(found + 1);
	const struct btf_param *end = argument + BTF_INFO_VLEN(found->info);

	if (!fits_word(types, found->type, words))
		return false;
	for (words = next_word(words); *words; words = next_word(words)) {
		if (offers(words, "..."))
			return true;
		if (argument == end || !fits_word(types, argument++->type, words))
			return false;
	}
	return argument == end;
}

#endif /* __DECOUPLE_PROTOTYPE_H */
