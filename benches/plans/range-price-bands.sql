with bands as (select n as band, n * 120 as low, n * 120 + 120 as high from range(5000) t(n))
select band, count(*) as orders from orders join bands on o_totalprice >= low and o_totalprice < high
group by band
