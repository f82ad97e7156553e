# Prints the tests that failed in a log of `cargo test --no-fail-fast`: what each said, and
# the command that repeats it alone.

# A test's own output, between its title and the next one.
/^---- .* stdout ----$/ { title = $2; next }
/^(failures:|test result:)/ { title = "" }
title != "" { said[title] = said[title] "    " $0 "\n"; next }

/^test .* \.\.\. FAILED/ { names[++count] = $2; next }
/^test result: FAILED/ { ends[++blocks] = count }

# At the end cargo lists the targets with failures, in the order in which they ran.
/^    `-.*`$/ {
    gsub(/`/, "")
    sub(/^ +/, "")
    # `cargo test -p` has other features, and would build the dependencies again.
    sub(/^-p /, "")
    targets[++listed] = $0
}

END {
    block = 1
    for (i = 1; i <= count; i++) {
        while (block < blocks && i > ends[block]) block++
        printf "\nFAILED: %s\n%s", names[i], said[names[i]]
        # The name of a documentation test has blanks, and changes with its line.
        selection = targets[block] ~ /--doc/ ? "" : " -- --include-ignored --exact " names[i]
        # A binary that has crashed is listed without a result. The two lists do not match then.
        if (blocks == listed) printf "  again: cargo test-crate %s%s\n", targets[block], selection
    }
}
