-- The quicksort of Lua 5.1, so that equal items and inconsistent comparison functions lead to the same order.
-- `library.lua` also derives a faster version from this text, which compares without function calls: each call of
-- `before` must stand on one line.
local fail = ...
local function sort(list, first, last, before)
    while first < last do
        local low, high = list[first], list[last]
        if before(high, low) then
            list[first], list[last] = high, low
        end
        if last - first == 1 then
            return
        end
        local middle = (first + last - (first + last) % 2) / 2
        local pivot, other = list[middle], list[first]
        if before(pivot, other) then
            list[middle], list[first] = other, pivot
        else
            other = list[last]
            if before(other, pivot) then
                list[middle], list[last] = other, pivot
            end
        end
        if last - first == 2 then
            return
        end
        pivot = list[middle]
        list[middle], list[last - 1] = list[last - 1], pivot
        local up, down = first, last - 1
        while true do
            up = up + 1
            while before(list[up], pivot) do
                if up > last then
                    fail("invalid order function for sorting")
                end
                up = up + 1
            end
            down = down - 1
            while before(pivot, list[down]) do
                if down < first then
                    fail("invalid order function for sorting")
                end
                down = down - 1
            end
            if down < up then
                break
            end
            list[up], list[down] = list[down], list[up]
        end
        list[last - 1], list[up] = list[up], list[last - 1]
        -- The shorter part is sorted first, which limits the recursion depth.
        if up - first < last - up then
            sort(list, first, up - 1, before)
            first = up + 1
        else
            sort(list, up + 1, last, before)
            last = up - 1
        end
    end
end

return sort
