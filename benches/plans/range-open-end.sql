-- Bands of prices, of which the highest has no upper end.
with bands as (select n * 50 low, nullif(n * 50 + 50, 500000) high from range(10000) r(n))
select count(*), sum(low) from (select o_totalprice from orders where o_orderkey < 400000)
    join bands on o_totalprice >= low and (o_totalprice < high or high is null)
